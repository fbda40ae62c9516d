from tests.sim.sandboxes.site import new_site, site

__all__ = ["new_site", "site"]
