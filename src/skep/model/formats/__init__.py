"""Reads and writes the values that users type: durations, sizes, schedules, time zones and IP addresses."""
