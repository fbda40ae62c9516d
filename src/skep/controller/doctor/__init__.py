"""Makes the checkups of `skep doctor`, and reports the findings of scheduled ones."""
