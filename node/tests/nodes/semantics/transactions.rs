//! Steps with comparisons and transactions.

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

use super::requests::{always, compare, delete, key, never, op, put, span, txn};
use super::steps::StepRecorder;

impl StepRecorder {
    pub(super) async fn comparisons(&mut self) {
        use CompareResult::{Equal, Greater, Less, NotEqual};
        for (name, subject) in [("present", "a"), ("absent", "nowhere")] {
            for result in [Equal, Greater, Less, NotEqual] {
                let operands = [
                    TargetUnion::Version(4),
                    TargetUnion::Version(0),
                    TargetUnion::CreateRevision(2),
                    TargetUnion::CreateRevision(0),
                    TargetUnion::ModRevision(7),
                    TargetUnion::ModRevision(0),
                    TargetUnion::Value("w".into()),
                    TargetUnion::Value("".into()),
                    TargetUnion::Value("x".into()),
                    TargetUnion::Lease(0),
                    TargetUnion::Lease(1),
                ];
                for operand in operands {
                    let what = format!("{name} {} {operand:?}", result.as_str_name());
                    self.txn(&what, txn(vec![compare(subject, result, operand)], vec![], vec![]))
                        .await;
                }
            }
        }
        self.put("c/1", put("c/1", "x")).await;
        self.put("c/2", put("c/2", "x")).await;
        let mut whole = compare("c/", Equal, TargetUnion::Value("x".into()));
        whole.range_end = "c0".into();
        self.txn("all of a range", txn(vec![whole.clone()], vec![], vec![]))
            .await;
        self.put("c/2 changes", put("c/2", "y")).await;
        self.txn("not all of a range", txn(vec![whole.clone()], vec![], vec![]))
            .await;
        let mut empty = compare("d/", Equal, TargetUnion::Version(0));
        empty.range_end = "d0".into();
        self.txn("an empty range", txn(vec![empty.clone()], vec![], vec![]))
            .await;
        empty.target_union = Some(TargetUnion::Version(1));
        self.txn("an empty range, otherwise", txn(vec![empty], vec![], vec![]))
            .await;
        let mut mismatched = compare("a", Equal, TargetUnion::Version(1));
        mismatched.target = CompareTarget::Create as i32;
        self.txn("an operand of another kind", txn(vec![mismatched], vec![], vec![]))
            .await;
        self.txn(
            "an empty key",
            txn(vec![compare("", Equal, TargetUnion::Version(0))], vec![], vec![]),
        )
        .await;
    }

    pub(super) async fn transactions(&mut self) {
        self.txn("nothing at all", TxnRequest::default()).await;
        self.txn("a put", txn(vec![], vec![op(put("t", "1"))], vec![])).await;
        self.txn(
            "the failure branch",
            txn(vec![never()], vec![op(put("t", "2"))], vec![op(key("t"))]),
        )
        .await;
        self.txn(
            "reads only",
            txn(vec![always()], vec![op(key("t")), op(span("c/", "c0"))], vec![]),
        )
        .await;
        let past = RangeRequest {
            revision: 2,
            ..key("a")
        };
        self.txn("a read of the past", txn(vec![], vec![op(past.clone())], vec![]))
            .await;
        self.txn(
            "a read of the past beside a put",
            txn(vec![], vec![op(put("t", "3")), op(past)], vec![]),
        )
        .await;
        let sees = vec![
            op(key("t")),
            op(put("t", "4")),
            op(key("t")),
            op(delete("t", "")),
            op(key("t")),
        ];
        self.txn("a key put and deleted", txn(vec![], sees, vec![])).await;
        let sees = vec![
            op(key("t")),
            op(PutRequest {
                prev_kv: true,
                ..put("t", "5")
            }),
            op(key("t")),
            op(span("t", "v")),
        ];
        self.txn("reads see earlier operations", txn(vec![], sees, vec![]))
            .await;
        self.txn(
            "several keys, one revision",
            txn(vec![], vec![op(put("u/1", "")), op(put("u/2", ""))], vec![]),
        )
        .await;
        self.range("those keys", span("u/", "u0")).await;
        let deletes = vec![op(delete("u/1", "")), op(delete("u/", "u0")), op(delete("u/", "u0"))];
        self.txn("overlapping deletions", txn(vec![], deletes, vec![])).await;
        self.txn(
            "a deletion of nothing",
            txn(vec![], vec![op(delete("u/", "u0"))], vec![]),
        )
        .await;
        self.txn(
            "a deletion of nothing beside a put",
            txn(vec![], vec![op(delete("u/", "u0")), op(put("w", ""))], vec![]),
        )
        .await;
        self.txn(
            "both branches",
            txn(vec![always()], vec![op(put("w", "yes"))], vec![op(put("w", "no"))]),
        )
        .await;
        self.range("the branch taken", key("w")).await;
    }

    pub(super) async fn transaction_faults(&mut self) {
        self.txn(
            "a key put twice",
            txn(vec![], vec![op(put("x", "1")), op(put("x", "2"))], vec![]),
        )
        .await;
        self.txn(
            "put and deleted",
            txn(vec![], vec![op(put("x", "1")), op(delete("w", "y"))], vec![]),
        )
        .await;
        self.txn(
            "a duplicate in the other branch",
            txn(vec![], vec![], vec![op(put("x", "1")), op(put("x", "2"))]),
        )
        .await;
        self.txn(
            "an empty key",
            txn(vec![], vec![op(put("x", "1")), op(put("", "2"))], vec![]),
        )
        .await;
        self.txn("an empty key to read", txn(vec![], vec![op(key(""))], vec![]))
            .await;
        self.txn("an empty key to delete", txn(vec![], vec![op(delete("", "x"))], vec![]))
            .await;
        self.txn(
            "an empty key in the other branch",
            txn(vec![], vec![], vec![op(put("", "2"))]),
        )
        .await;
        self.txn(
            "an operation of no kind",
            txn(vec![], vec![RequestOp::default()], vec![]),
        )
        .await;
        let kept = PutRequest {
            ignore_value: true,
            ..put("nowhere", "")
        };
        self.txn(
            "the value of nothing is kept",
            txn(vec![], vec![op(put("x", "1")), op(kept.clone())], vec![]),
        )
        .await;
        self.range("nothing of it was done", key("x")).await;
        self.txn(
            "in the branch not taken",
            txn(vec![always()], vec![op(put("x", "1"))], vec![op(kept)]),
        )
        .await;
        let leased = PutRequest {
            lease: 77,
            ..put("y", "")
        };
        self.txn(
            "an unknown lease",
            txn(vec![], vec![op(put("x", "2")), op(leased)], vec![]),
        )
        .await;
        let future = RangeRequest {
            revision: 1_000_000,
            ..key("a")
        };
        self.txn("a read of the future", txn(vec![], vec![op(future.clone())], vec![]))
            .await;
        self.txn(
            "a read of the future beside a put",
            txn(vec![], vec![op(put("x", "3")), op(future)], vec![]),
        )
        .await;
        self.range("nothing of it was done either", key("x")).await;
        let kept = PutRequest {
            ignore_value: true,
            ..put("x", "v")
        };
        self.txn("a value is kept and given", txn(vec![], vec![op(kept)], vec![]))
            .await;
    }

    pub(super) async fn nested_transactions(&mut self) {
        let inner = txn(vec![always()], vec![op(put("n/1", "in"))], vec![op(put("n/1", "out"))]);
        self.txn(
            "one in another",
            txn(
                vec![],
                vec![op(put("n/2", "x")), op(inner), op(span("n/", "n0"))],
                vec![],
            ),
        )
        .await;
        let inner = txn(vec![never()], vec![], vec![op(key("n/1"))]);
        self.txn("reads only", txn(vec![], vec![op(inner)], vec![])).await;
        let inner = txn(
            vec![compare("n/3", CompareResult::Equal, TargetUnion::Version(1))],
            vec![op(key("n/3"))],
            vec![],
        );
        self.txn(
            "it sees what was before the whole",
            txn(vec![], vec![op(put("n/3", "")), op(inner)], vec![]),
        )
        .await;
        let inner = txn(vec![], vec![op(put("n/4", ""))], vec![]);
        self.txn(
            "a duplicate across levels",
            txn(vec![], vec![op(put("n/4", "")), op(inner)], vec![]),
        )
        .await;
        let either = txn(vec![], vec![op(put("n/5", "a"))], vec![op(put("n/5", "b"))]);
        self.txn("the same key in both branches", txn(vec![], vec![op(either)], vec![]))
            .await;
        let one = txn(vec![], vec![], vec![op(delete("n/6", ""))]);
        let two = txn(vec![], vec![op(put("n/6", ""))], vec![]);
        self.txn(
            "deleted by one, put by the other",
            txn(vec![], vec![op(one), op(two)], vec![]),
        )
        .await;
        let mut deep = txn(vec![], vec![op(put("n/7", "deep"))], vec![]);
        for _ in 0..10 {
            deep = txn(vec![], vec![op(deep)], vec![]);
        }
        self.txn("ten levels", deep).await;
        self.range("the key below", key("n/7")).await;
    }

    pub(super) async fn transaction_order_of_effects(&mut self) {
        let ops = vec![
            op(put("o/1", "a")),
            op(DeleteRangeRequest {
                prev_kv: true,
                ..delete("o/2", "o/9")
            }),
            op(put("o/a", "b")),
            op(span("o/", "o0")),
        ];
        self.txn("puts around a deletion of nothing", txn(vec![], ops.clone(), vec![]))
            .await;
        self.put("a key to delete", put("o/5", "five")).await;
        self.txn("puts around a deletion", txn(vec![], ops, vec![])).await;
        self.range("what is left", span("o/", "o0")).await;
        let gone = vec![op(delete("o/", "o0")), op(span("o/", "o0"))];
        self.txn("a range deleted and read", txn(vec![], gone, vec![])).await;
    }
}
