"""Instance plugins, which create machines, and flavors, which configure them."""
