"""Instance plugin `terraform`: a machine is a Terraform resource."""
