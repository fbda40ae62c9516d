"""The output of workloads: reads the log of each container, and merges them into one resumable stream."""
