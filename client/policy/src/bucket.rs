//! Reads the settings of a bucket that decide about access.
use crate::document::{Holder, Policy};
use dfs_wire::objects::POLICY;
use dfs_wire::v1;

/// The setting of a bucket that has a [`PublicBlock`]: the names of the flags that are set, with commas between them.
pub const PUBLIC_BLOCK: &str = "dfs.bucket.public-access-block";
const FLAGS: [&str; 4] = [
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    "RestrictPublicBuckets",
];

/// The `PublicAccessBlock` of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PublicBlock {
    /// These two change little, because ACLs of S3 are always refused.
    pub blocks_acls: bool,
    pub ignores_acls: bool,
    /// A public policy cannot be set.
    pub blocks_policy: bool,
    /// The public statements of the policy allow nothing.
    pub restricts_policy: bool,
}

impl PublicBlock {
    pub fn parse(stored: &[u8]) -> PublicBlock {
        let names = || stored.split(|byte| *byte == b',');
        let [blocks_acls, ignores_acls, blocks_policy, restricts_policy] =
            FLAGS.map(|flag| names().any(|name| name == flag.as_bytes()));
        PublicBlock {
            blocks_acls,
            ignores_acls,
            blocks_policy,
            restricts_policy,
        }
    }

    pub fn stored(self) -> String {
        let flags = [
            self.blocks_acls,
            self.ignores_acls,
            self.blocks_policy,
            self.restricts_policy,
        ];
        let set = FLAGS.into_iter().zip(flags).filter(|it| it.1);
        set.map(|it| it.0).collect::<Vec<_>>().join(",")
    }
}

/// The rules of one bucket. The default is for a bucket that does not exist.
#[derive(Debug, Default)]
pub struct BucketRules {
    pub owner: Option<u32>,
    pub policy: Option<Policy>,
    pub block: PublicBlock,
}

impl BucketRules {
    /// `directory` has the settings of the bucket as its attributes.
    pub fn of(directory: &v1::Entry) -> BucketRules {
        let setting = |name: &str| {
            let mut settings = directory.xattrs.iter();
            let found = settings.find(|it| &it.name[..] == name.as_bytes());
            found.map(|it| it.value.clone())
        };
        BucketRules {
            owner: directory.attr.map(|attr| attr.uid),
            policy: setting(POLICY).map(|text| Policy::stored(&text, Holder::Bucket)),
            block: PublicBlock::parse(&setting(PUBLIC_BLOCK).unwrap_or_default()),
        }
    }
}
