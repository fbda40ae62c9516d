"""InfraKit's protocol, programs and command line."""
