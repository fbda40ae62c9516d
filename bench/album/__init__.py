"""The parts of `bench.builds`, which runs a Django photo album once for each checkout of skep.

`installation` sets up a checkout's site, and `keys` gives its repository a key of a known cost. `distance` delays the
laptop's connections. `tasks` times commands while `visitors` upload, and checks the result with `data`. `timeline`,
`cpu` and `s3_requests` record the work behind a command. `figures` has the aims, and compares the sites.
"""
