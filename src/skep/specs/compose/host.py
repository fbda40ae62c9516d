"""Access to files and environment variables. The caller supplies both, so the reader itself does no I/O."""

import errno
import posixpath
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from skep.model.builds.build_record import Records
from skep.model.defaults import OLD_DEFAULTS, Defaults
from skep.model.folder import ENV_FILE, ENV_SECRET, SUFFIX
from skep.model.user_text import decode
from skep.specs.compose import ciphertext
from skep.specs.compose.report import DATA_BYTES, FILES, Place, Report
from skep.specs.compose.sandbox_values import SandboxValues

STDIN = "-"
FILE_BYTES_MAX = 1024 * 1024
TOO_LARGE = "it is larger than 1 MiB"

_PASSED_ON = "is encrypted by {}, and is deployed as it is; if that is intended, add `x-skep: {{encrypted: true}}`"
_BY_OTHER_TOOL = (
    "it is encrypted by {}, which skep cannot decrypt. Store its plain content with `skep secret set NAME`, or "
    "a .env with `skep secret encrypt-env STACK`. To pass ciphertext on, give a secret or config "
    "`x-skep: {{encrypted: true}}`"
)
_BY_AGE = (
    "it is encrypted by age. skep decrypts only secrets/NAME.age of the installation that it runs in, for a secret or "
    "an env_file. To pass ciphertext on, give a secret or config `x-skep: {encrypted: true}`"
)


@dataclass(frozen=True, slots=True)
class StackFolder:
    """The folder `stacks/NAME` of an installation, by its absolute path.

    entries: the names in a folder, by its absolute path. Raises NotADirectoryError for a file, FileNotFoundError, or
        another OSError for a path that leads out of the installation's folder.
    """

    directory: str
    entries: Callable[[str], Collection[str]]


@dataclass(frozen=True, slots=True)
class Host:
    """The machine that has the stack files.

    read: returns the content of an absolute path or of `-`, or raises OSError. It may stop once it has read more
        than FILE_BYTES_MAX.
    directory: the absolute path of the working directory.
    exists: whether an absolute path exists. The default suits a caller that cannot tell.
    secret: returns the decrypted value if the path is that of an installation's secret, and otherwise None. Raises
        like `read`.
    env_secret: if the path is that of a stack's `.env`, and the installation has a secret in its place, returns the
        secret's path.
    is_folder: the files are an installation's folder, which must give the same stack on every machine.
    in_installation: whether a command runs in an installation, where users expect skep to decrypt.
    records: returns the builds that the installation has recorded, or raises InvalidError. None ignores `build`.
    stack_folder: set if the stack is one of an installation. Its `./paths` are then no bind mounts (`paths.py`).
    defaults: those of the installation that holds the files.
    """

    read: Callable[[str], bytes]
    environment: Mapping[str, str] = field(repr=False)
    directory: str
    exists: Callable[[str], bool] = lambda path: True
    secret: Callable[[str], bytes | None] = lambda path: None
    in_installation: Callable[[], bool] = lambda: False
    is_folder: bool = False
    records: Callable[[], Records] | None = field(default=None, kw_only=True)
    stack_folder: StackFolder | None = field(default=None, kw_only=True)
    env_secret: Callable[[str], str | None] = lambda path: None
    defaults: Defaults = field(default=OLD_DEFAULTS, kw_only=True)


def absolute(directory: str, path: str) -> str:
    """Resolve a relative path. Like Docker, leave an absolute path exactly as written."""
    return path if path.startswith("/") else posixpath.normpath(posixpath.join(directory, path))


class Files:
    """Reads each file once, and reports a failure at the place that refers to the file.

    `sandbox` is set while a sandbox is read. All files of variables and all secrets then pass through it.
    """

    def __init__(self, host: Host, report: Report) -> None:
        self._host = host
        self._report = report
        self._contents: dict[tuple[str, bool, bool], bytes] = {}
        self._counted: set[str] = set()
        self.decrypted: set[str] = set()
        self.sandbox: SandboxValues | None = None

    def count(self, path: str, place: Place) -> None:
        """Count a file or folder towards the stack's limit, once for all its uses."""
        if path not in self._counted:
            self._counted.add(path)
            self._report.count(FILES, 1, place)

    def name(self, path: str) -> str:
        """The name of a file in messages. An encrypted `.env` goes by the name of its secret."""
        return self._relative(self._host.env_secret(path) or path)

    def names(self) -> frozenset[str]:
        """The names of the files that were read."""
        return frozenset(self.name(path) for path, _, _ in self._contents)

    def is_encrypted_env(self, path: str) -> bool:
        """Whether a secret stands in for this `.env`. Its content is then read exactly as the plain file's would be.

        The `.env` of a sandbox's original also counts if the sandbox's own is encrypted, since it gets those values.
        """
        if self.sandbox and path == self.sandbox.original_env and self.is_encrypted_env(self.sandbox.own_env):
            return True
        return self._host.env_secret(path) is not None

    def _relative(self, path: str) -> str:
        return "standard input" if path == STDIN else path.removeprefix(self._host.directory.rstrip("/") + "/")

    def content(
        self,
        path: str,
        place: Place,
        *,
        required: bool = True,
        decrypt: bool = False,
        encrypted: bool = False,
        is_text: bool = False,
        may_be_cut: bool = False,
    ) -> bytes | None:
        """The bytes of a file, or None if it can't be read.

        decrypt: it may be an installation's secret. encrypted: it may be ciphertext, which is returned as it is.
        Outside an installation, other ciphertext is refused only with `is_text`: a container may decrypt it.
        may_be_cut: a file above FILE_BYTES_MAX is no error, and only its start is returned. The caller refuses it.
        """
        failed = f"can't read {place.quote(self.name(path))}"
        key = (path, decrypt, is_text)
        if key not in self._contents:
            self.count(path, place)
            try:
                self._contents[key] = self._read(path, place, decrypt, is_text)
            except OSError as error:
                if required or not isinstance(error, FileNotFoundError | IsADirectoryError):
                    self._report.error(place, f"{failed}: {error.strerror or 'no such file'}")
                return None
        content = self._contents[key]
        self._report.count(DATA_BYTES, len(content), place)
        if len(content) > FILE_BYTES_MAX and not may_be_cut:
            self._report.error(place, f"{failed}: {TOO_LARGE}")
            return None
        if encrypted:
            return content
        tool = ciphertext.tool_of_file(content)
        if tool and (is_text or self._host.is_folder or self._host.in_installation()):
            self._report.error(place, f"{failed}: {_BY_AGE if tool == ciphertext.AGE else _BY_OTHER_TOOL.format(tool)}")
            return None
        if not is_text and (tool := tool or ciphertext.tool_of_value(decode(content, "replace"))):
            self._report.warn(place, _PASSED_ON.format(tool))
        return content

    def _read(self, path: str, place: Place, decrypt: bool, is_text: bool) -> bytes:
        secret = self._host.env_secret(path)
        if decrypt and not secret and (value := self._secret(path, place, is_text)) is not None:
            self.decrypted.add(path)
            return value
        content = self._read_env_secret(path, secret, decrypt) if secret else self._host.read(path)
        if self.sandbox:
            return self.sandbox.dotenv(path, content, self.name(path), is_encrypted=bool(secret))
        return content

    def _secret(self, path: str, place: Place, is_text: bool) -> bytes | None:
        if self.sandbox and not self.sandbox.is_own_secret(path, absolute(self._host.directory, place.file)):
            return self.sandbox.secret(path, self.name(path), self._host.secret, is_env=is_text)
        return self._host.secret(path)

    def _read_env_secret(self, path: str, secret: str, decrypt: bool) -> bytes:
        """The content of an encrypted `.env`. Neither file wins over the other, since git may have only one of them."""
        name = posixpath.basename(secret).removesuffix(SUFFIX)
        with suppress(FileNotFoundError):
            self._host.read(path)
            command = f"skep secret encrypt-env {name.removesuffix(ENV_SECRET)} --replace"
            why = f"{self._relative(path)} exists too. Delete that file, or encrypt it with `{command}`"
            raise OSError(errno.EEXIST, why)
        if not decrypt:
            raise OSError(errno.EACCES, f"an encrypted {ENV_FILE} serves only as variables, an env_file or a secret")
        self._report.encrypted.files.add(self._relative(secret))
        try:
            return self._host.secret(secret) or b""
        except FileNotFoundError as error:  # a broken link must not pass for a stack without variables
            raise OSError(errno.EINVAL, error.strerror) from error

    def text(self, path: str, place: Place, *, required: bool = True, decrypt: bool = False) -> str | None:
        """The text of a file, with LF as its line ending."""
        content = self.content(path, place, required=required, decrypt=decrypt, is_text=True)
        if content is None:
            return None
        try:
            return decode(content).replace("\r\n", "\n")
        except UnicodeDecodeError as error:
            line = content.count(b"\n", 0, error.start) + 1
            self._report.error(Place(self.name(path), line), "invalid character; save the file as UTF-8")
            return None
