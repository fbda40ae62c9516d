"""The parts of `bench.builds`, which runs a Django photo album once with skep and once with a script.

`installation` deploys both copies, and `sides` has the commands of each. `tasks` times these while `visitors` upload,
and checks the result with `data`. `timeline` and `s3_requests` record the work behind a command.
"""
