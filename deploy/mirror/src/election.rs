//! Chooses the copier from the members (MIRROR-M8). Pure.
use dfs_wire::v1;

fn live(members: &v1::Members) -> impl Iterator<Item = &v1::Member> {
    let all = members.members.iter();
    all.filter(|it| it.is_materializer() && !it.gone && !it.removed)
}

/// Returns the lowest id of the materializers that can take over. Older builds cannot, and never say that they are ready.
pub(crate) fn first_ready(members: &v1::Members) -> Option<u64> {
    let ready = live(members).filter(|it| !it.ready_for.is_empty());
    ready.map(|it| it.node_id).min()
}

pub(crate) fn copier(members: &v1::Members) -> Option<u64> {
    let first = live(members).min_by_key(|it| it.node_id)?;
    let successor = first_ready(members).filter(|_| !first.stepped_down.is_empty());
    Some(successor.unwrap_or(first.node_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::roles::RoleName;

    fn member((node_id, state): (u64, &str)) -> v1::Member {
        v1::Member {
            node_id,
            roles: vec![RoleName::Materializer.as_str().into()],
            gone: state == "gone",
            stepped_down: Vec::from_iter((state == "failed").then_some(0)),
            ready_for: Vec::from_iter(matches!(state, "ready" | "gone").then_some(0)),
            ..v1::Member::default()
        }
    }

    #[test]
    fn only_a_ready_materializer_replaces_one_that_has_failed() {
        for (states, expected) in [
            ("ready ready", Some(1)),
            ("older ready", Some(1)),
            ("gone older", Some(2)),
            ("failed ready ready", Some(2)),
            ("failed older gone failed ready", Some(5)),
            ("failed older gone failed", Some(1)),
            ("gone", None),
        ] {
            let members = v1::Members {
                members: (1..).zip(states.split(' ')).map(member).collect(),
                ..v1::Members::default()
            };
            assert_eq!(copier(&members), expected, "{states}");
        }
    }
}
