//! Checks that the arguments of functions have names: no parameter is a tuple, and at most one is a boolean.

use syn::visit::{self, Visit};

use crate::Fault;
use crate::rust::RustFile;

/// Files and directories with these names are not a part of the product.
const NOT_PRODUCT: [&str; 4] = ["against_model", "bench", "examples", "testing"];

pub fn check(parsed: &[RustFile<'_>]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for rust in parsed.iter().filter(|rust| is_product(&rust.file.path)) {
        let mut signatures = Signatures {
            rust,
            faults: &mut faults,
        };
        signatures.visit_file(&rust.syntax);
    }
    faults
}

fn is_product(path: &str) -> bool {
    let mut parts = path.trim_end_matches(".rs").split('/');
    !parts.any(|part| NOT_PRODUCT.contains(&part))
}

struct Signatures<'a> {
    rust: &'a RustFile<'a>,
    faults: &'a mut Vec<Fault>,
}

impl<'ast> Visit<'ast> for Signatures<'_> {
    fn visit_signature(&mut self, signature: &'ast syn::Signature) {
        let line = signature.ident.span().start().line;
        if let Some(unnamed) = unnamed(signature)
            && !self.rust.is_test_line(line)
        {
            let name = &signature.ident;
            let what = format!(
                "`{name}` takes {unnamed}: use a struct, an enum, or parameters with names"
            );
            self.faults
                .push(Fault::new(&self.rust.file.path, line, what));
        }
        visit::visit_signature(self, signature);
    }
}

/// Describes the parameters whose meaning a call does not show.
fn unnamed(signature: &syn::Signature) -> Option<&'static str> {
    let parameters = signature.inputs.iter().filter_map(|input| match input {
        syn::FnArg::Typed(parameter) => Some(parameter),
        syn::FnArg::Receiver(_) => None,
    });
    let mut booleans = 0;
    for parameter in parameters {
        if matches!(*parameter.pat, syn::Pat::Tuple(_)) || is_tuple(&parameter.ty) {
            return Some("a tuple");
        }
        if let syn::Type::Path(named) = &*parameter.ty {
            booleans += usize::from(named.path.is_ident("bool"));
        }
    }
    (booleans > 1).then_some("several booleans")
}

fn is_tuple(of: &syn::Type) -> bool {
    match of {
        syn::Type::Tuple(tuple) => !tuple.elems.is_empty(),
        syn::Type::Reference(reference) => is_tuple(&reference.elem),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Tree, rust};

    const SOURCE: &str = "fn a((x, y): Point) {}\n\
        trait T { fn b(&self, point: &(u8, u8)); }\n\
        impl S { fn c(&self, x: bool, n: u8, y: bool) {} }\n\
        fn d(x: bool, Point { y, .. }: Point, all: &[(u8, u8)], e: &(dyn E + Sync)) {}\n\
        #[cfg(test)]\nfn e(x: bool, y: bool) {}\n";

    #[test]
    fn tuples_and_pairs_of_booleans_are_found_in_the_product() {
        let paths = ["client/a.rs", "client/tests/a.rs", "bench/a.rs"];
        let tree = Tree::of(&paths.map(|path| (path, SOURCE)));
        let faults = check(&rust::parse(&tree).0);
        let found: Vec<_> = faults.iter().map(|it| (&*it.path, it.line)).collect();
        assert_eq!(found, [1, 2, 3].map(|line| ("client/a.rs", line)));
    }
}
