"""The properties of a host that decide which wheels run on it."""

from dataclasses import dataclass

PYTHON_MIN = (3, 11)
PYTHON_MAX = (3, 14)
"""The newest Python for which all locked libraries have wheels. PyYAML has none for 3.15."""
GLIBC_MIN = (2, 28)
"""The oldest glibc for which all locked libraries have wheels."""
ARCHITECTURES = ("x86_64", "aarch64")


def dotted(version: tuple[int, int]) -> str:
    """Write a version such as `3.11`."""
    return f"{version[0]}.{version[1]}"


@dataclass(frozen=True, slots=True, order=True)
class Platform:
    """The Python, processor and C library of a host.

    `architecture` is the output of `uname -m`. `glibc` is (0, 0) with another C library.
    """

    python: tuple[int, int]
    architecture: str
    glibc: tuple[int, int]

    def __str__(self) -> str:
        return f"Python {dotted(self.python)} on {self.architecture}"

    def faults(self) -> list[str]:
        """The reasons why skep's server cannot run here."""
        faults = []
        if self.python < PYTHON_MIN:
            faults.append(
                f"Python {dotted(self.python)} is too old: a manager needs {dotted(PYTHON_MIN)} or newer, "
                "as in Debian 12 and Ubuntu 24.04"
            )
        if self.python > PYTHON_MAX:
            faults.append(
                f"Python {dotted(self.python)} is too new: skep's libraries have wheels only up to "
                f"{dotted(PYTHON_MAX)}. Use a newer skep, or make this host a worker, which needs no Python"
            )
        if self.architecture not in ARCHITECTURES:
            faults.append(f"a manager must be {' or '.join(ARCHITECTURES)}, not {self.architecture}")
        if self.glibc < GLIBC_MIN:
            faults.append(f"a manager needs glibc {dotted(GLIBC_MIN)} or newer")
        return faults
