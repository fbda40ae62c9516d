"""The shortcuts of a server's imports leave the process as it was."""

import os
import subprocess
import sys

import pytest

CODE = """
import gc, os
from skep.quick_imports import quick_imports
with quick_imports():
    pass
import annotated_types, fastapi, pydantic, rich
assert repr({annotated_types.Gt(1), annotated_types.Gt(1)}) == "{Gt(gt=1)}"
assert fastapi.FastAPI().openapi()["paths"] == {}
print(os.environ.get("SSL_CERT_FILE"), gc.isenabled(), pydantic.BaseModel.model_config)
"""


@pytest.mark.parametrize("cas", [None, "/etc/company/ca.pem"])
def test_trusted_cas_garbage_collection_and_rich_are_back_afterwards(cas: str | None) -> None:
    environ = {name: value for name, value in os.environ.items() if name != "SSL_CERT_FILE"}
    environ |= {"SSL_CERT_FILE": cas} if cas else {}
    run = subprocess.run([sys.executable, "-c", CODE], env=environ, capture_output=True, text=True, check=False)
    assert (run.stdout, run.stderr) == (f"{cas} True {{}}\n", "")
