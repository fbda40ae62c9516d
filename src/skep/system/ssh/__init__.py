"""Other hosts, through OpenSSH's client. Engines and plugins share its connections."""
