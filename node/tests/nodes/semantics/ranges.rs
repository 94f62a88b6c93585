//! Steps that read ranges with different bounds, limits, sort orders and filters.

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use super::requests::{put, span};
use super::steps::StepRecorder;

impl StepRecorder {
    pub(super) async fn ranges(&mut self) {
        for name in ["r/1", "r/2", "r/3", "r/4", "r/5"] {
            self.put(name, put(name, &format!("value of {name}"))).await;
        }
        self.range("a prefix", span("r/", "r0")).await;
        self.range("a part", span("r/2", "r/4")).await;
        self.range("from a key on", span("r/4", "\0")).await;
        self.range("everything", span("\0", "\0")).await;
        self.range("an end before the key", span("r/3", "r/1")).await;
        self.range("an end that is the key", span("r/3", "r/3")).await;
        self.range("a gap", span("q", "r")).await;
        self.range(
            "with a limit",
            RangeRequest {
                limit: 2,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "with a limit that is just enough",
            RangeRequest {
                limit: 5,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "with a large limit",
            RangeRequest {
                limit: 50,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "with a negative limit",
            RangeRequest {
                limit: -1,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "the count with a limit",
            RangeRequest {
                limit: 2,
                count_only: true,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "keys only",
            RangeRequest {
                keys_only: true,
                limit: 2,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "in the past",
            RangeRequest {
                revision: 8,
                ..span("r/", "r0")
            },
        )
        .await;
        self.range(
            "counted in the past",
            RangeRequest {
                revision: 8,
                count_only: true,
                ..span("r/", "r0")
            },
        )
        .await;
    }

    pub(super) async fn sorts_and_filters(&mut self) {
        self.put("r/3 changes", put("r/3", "a")).await;
        self.put("r/1 changes", put("r/1", "z")).await;
        self.put("r/3 changes again", put("r/3", "m")).await;
        for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            for target in [
                SortTarget::Key,
                SortTarget::Version,
                SortTarget::Create,
                SortTarget::Mod,
                SortTarget::Value,
            ] {
                let request = RangeRequest {
                    sort_order: order as i32,
                    sort_target: target as i32,
                    keys_only: true,
                    limit: 3,
                    ..span("r/", "r0")
                };
                self.range(
                    &format!("sorted by {} {}", target.as_str_name(), order.as_str_name()),
                    request,
                )
                .await;
            }
        }
        let whole = || RangeRequest {
            keys_only: true,
            ..span("r/", "r0")
        };
        self.range(
            "changed late",
            RangeRequest {
                min_mod_revision: 12,
                ..whole()
            },
        )
        .await;
        self.range(
            "changed early",
            RangeRequest {
                max_mod_revision: 10,
                ..whole()
            },
        )
        .await;
        self.range(
            "created late",
            RangeRequest {
                min_create_revision: 9,
                ..whole()
            },
        )
        .await;
        self.range(
            "created early",
            RangeRequest {
                max_create_revision: 8,
                ..whole()
            },
        )
        .await;
        self.range(
            "created then, changed then",
            RangeRequest {
                min_create_revision: 7,
                max_mod_revision: 11,
                ..whole()
            },
        )
        .await;
        self.range(
            "filtered and limited",
            RangeRequest {
                min_create_revision: 7,
                limit: 2,
                ..whole()
            },
        )
        .await;
        self.range(
            "filtered and counted",
            RangeRequest {
                min_create_revision: 9,
                count_only: true,
                ..whole()
            },
        )
        .await;
        self.range(
            "filtered, sorted and limited",
            RangeRequest {
                max_create_revision: 10,
                sort_order: SortOrder::Descend as i32,
                sort_target: SortTarget::Mod as i32,
                limit: 1,
                ..whole()
            },
        )
        .await;
        self.range(
            "a negative filter",
            RangeRequest {
                min_mod_revision: -5,
                ..whole()
            },
        )
        .await;
    }
}
