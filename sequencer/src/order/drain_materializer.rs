//! DrainMaterializer: begins or ends the drain of a materializer (FOLD-T7).
use crate::order::{Effects, Order, Outcome};
use dfs_wire::format::DRAINS_MATERIALIZERS;
use dfs_wire::{Code, v1};

impl Order {
    pub(super) fn drain_materializer(&mut self, drain: v1::DrainMaterializer) -> Effects {
        let what = format!("materializer/{}", drain.node_id);
        if self.format < DRAINS_MATERIALIZERS {
            let why = format!("materializers can be drained since format {DRAINS_MATERIALIZERS}");
            return Effects::refused(Code::State, what, why);
        }
        let Some(member) = self.members.get_mut(&drain.node_id) else {
            return Effects::refused(Code::NotFound, what, "there is no such process");
        };
        let was_draining = std::mem::replace(&mut member.draining, !drain.undo);
        Effects {
            members_changed: was_draining != member.draining,
            ..Effects::quiet(Outcome::Stands)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DRAINS_MATERIALIZERS, Order, Outcome, v1};
    use crate::order::command::{Kind, Register};

    #[test]
    fn a_drain_outlives_restarts_until_it_is_ended() {
        let drain =
            |node_id, undo| Kind::DrainMaterializer(v1::DrainMaterializer { node_id, undo });
        let start = |incarnation| {
            Kind::Register(Register {
                node_nonce: vec![1; 16],
                incarnation,
                ..Register::default()
            })
        };
        let mut order = Order {
            format: DRAINS_MATERIALIZERS,
            ..Order::default()
        };
        let steps = [
            (start(1), false),
            (drain(1, false), true),
            (start(2), true),
            (drain(1, true), false),
        ];
        for (index, (kind, is_draining)) in (1..).zip(steps) {
            assert!(order.apply(index, &kind.into()).members_changed, "{index}");
            order = Order::decode(&order.encode()).expect("it was one");
            assert_eq!(order.members[&1].draining, is_draining, "{index}");
        }
        let unknown = order.apply(5, &drain(7, false).into());
        assert!(matches!(unknown.outcome, Outcome::Refused(_)));
        order.format -= 1;
        let early = order.apply(6, &drain(1, false).into());
        assert!(matches!(early.outcome, Outcome::Refused(_)));
    }
}
