"""The steps of `skep install` that call the API or print."""
