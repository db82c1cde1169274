//! Formats changes of users and keys. Sealed secrets and salts are left out.
use dfs_wire::v1;
use dfs_wire::v1::access_changed::Fact;

pub(super) fn line(changed: &v1::AccessChanged) -> String {
    let Some(fact) = &changed.fact else {
        return "AccessChanged in a way that this version does not know".into();
    };
    let text: String = match fact {
        Fact::Security(security) => match v1::Security::try_from(*security) {
            Ok(v1::Security::Off) => "security is off".into(),
            Ok(v1::Security::Optional) => "credentials are optional".into(),
            _ => "credentials are required".into(),
        },
        Fact::AuditsReads(true) => "reads are audited".into(),
        Fact::AuditsReads(false) => "reads are not audited".into(),
        Fact::User(user) => {
            let (name, role) = (&user.name, user.role().word());
            let disabled = if user.is_disabled { ", disabled" } else { "" };
            let policy = match user.policy.len() {
                0 => String::new(),
                bytes => format!(", a policy of {bytes} bytes"),
            };
            format!(
                "user {name}: uid {}, gids {:?}, role {role}, generation {}{disabled}{policy}",
                user.uid, user.gids, user.generation
            )
        }
        Fact::UserRemoved(uid) => format!("user with uid {uid} removed"),
        Fact::Group(group) => format!("group {}: gid {}", group.name, group.gid),
        Fact::GroupRemoved(gid) => format!("group with gid {gid} removed"),
        Fact::Key(key) => format!("key {} for uid {}", key.id, key.uid),
        Fact::KeyRemoved(id) => format!("key {id} removed"),
        Fact::SigningKey(key) => format!("signing key {}", key.id),
        Fact::SigningKeyRemoved(id) => format!("signing key {id} removed"),
        Fact::TokenRevoked(token) => format!("token {} revoked", token.id),
        Fact::TokenForgotten(id) => format!("revoked token {id} has expired"),
        Fact::Issuer(issuer) => format!("issuer {} for {}", issuer.url, issuer.audience),
        Fact::IssuerRemoved(url) => format!("issuer {url} removed"),
    };
    format!("AccessChanged {text}")
}
