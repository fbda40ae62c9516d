"""One router for each subject. `api/app.py` lists them."""
