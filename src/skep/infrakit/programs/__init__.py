"""InfraKit's executables. Each serves one plugin on its own socket."""
