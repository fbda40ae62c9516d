"""Serves `skep install`: takes the secrets of repositories, and watches the installed servers."""
