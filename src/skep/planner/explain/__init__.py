"""Says what happens and why: conditions, problems, forecasts and messages."""
