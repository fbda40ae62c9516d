"""One handler for each kind of object. Commands, dry runs and status ask it wherever kinds differ."""
