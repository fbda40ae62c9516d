"""Each feature builds its parts from the core, and starts their work. `control_plane.py` lists the features."""
