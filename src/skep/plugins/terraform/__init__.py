"""Instance plugin `terraform`: a machine is a Terraform resource.

The plugin works in one folder, a root module that may also hold the user's own configuration. Each machine is a
file `NAME.tf.json` with one resource. To destroy a machine, its file is renamed to `.going`, which hides it from
Terraform. The file stays until the resource has left the state, so an interrupted operation can be resumed.

Requests are queued as *jobs*, and a *batch* of jobs shares one plan and one apply, under the folder's lock. A plan
targets only the batch's machines, and is not applied if it would change any other resource.

Start with `instances.py`, the plugin and its batches. `resource.py` encodes a machine's file, `folder.py` stores
the files and checks their owners, and `program.py` runs Terraform and caches its state.
"""
