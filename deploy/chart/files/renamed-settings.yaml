# The current and the old name of each renamed setting. The chart accepts both, and renders the current one.
admin.token_file: operators.token_file
certificates.ca_file: certificates.authority
certificates.cert_file: certificates.certificate
certificates.key_file: certificates.key
failback_delay: hand_back
limits.keyspace_scheduling: limits.shares
reads.max_round_trip: reads.farthest
scrub.pause: scrub.rest
timing.auth_token_ttl: timing.token_life
timing.watch_progress_interval: timing.watch_progress
