"""The data that the API shows. The fields are its JSON fields, and the docstrings its descriptions."""
