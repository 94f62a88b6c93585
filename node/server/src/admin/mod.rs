//! The operations of administrators. They return typed results, which [`http`](crate::http) renders.
