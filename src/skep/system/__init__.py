"""The host that skep runs on: files, folders, the clock, the log, HTTP and SSH."""
