"""Instance plugin `cloud`: virtual machines through libcloud.

Start with `instances.py`, the plugin. It turns a spec into an `Order`, and waits until the cloud lists the new
machine. An `Account` (`account.py`) holds one cloud's credentials, and runs libcloud's blocking calls in threads.
A `Provider` (`provider.py`) knows one cloud's API: `amazon.py`, `azure.py`, `digitalocean.py`, `google.py` and
`openstack.py`. `tags.py` fits tags into clouds that restrict them.

The plugin stores nothing locally. It tags what it creates with `skep.machine`, and ignores resources without
that tag. Listings can lag, so recent creates and destroys are laid over them. A failed create removes what it made.
Disks and interfaces that are left without a machine are *detached*, and can be listed and destroyed too.
"""
