"""Protects the file of an open outbox where SQLite does not."""

import contextlib
import errno
import os
import struct
import sys
import threading
from collections.abc import Iterable

from .errors import StorageError

if sys.platform != "win32":
    import fcntl

# A byte that SQLite never locks.
_LOCKED_BYTE = 0

# The guards of this process, by device and inode.
_guards: "dict[tuple[int, int], FileGuard]" = {}
_guards_lock = threading.Lock()


class FileChanged(StorageError):
    """Another program has written to the file, so the outbox cannot use it until it is opened again."""


class FileGuard:
    """Holds a second lock on a file, and notices when another program overwrites it.

    SQLite's own lock is a POSIX lock, which a process loses when it closes any descriptor of the file, for example
    after copying it. This lock belongs to one descriptor. On Windows, SQLite's lock is already of that kind.

    Raises BlockingIOError if another outbox has the file.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._descriptors: list[int] = []
        # The size of the file, and some of its pages by their numbers.
        self._size = 0
        self._pages: dict[int, bytes] = {}
        with contextlib.suppress(FileExistsError):
            os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
        status = os.stat(path)
        self._identity = (status.st_dev, status.st_ino)
        # A second outbox of this process must not even open the file, because closing it would drop SQLite's lock.
        with _guards_lock:
            if _guards.setdefault(self._identity, self) is not self:
                raise BlockingIOError(errno.EAGAIN, "it is locked")
        try:
            self._descriptors.append(os.open(path, os.O_RDWR | getattr(os, "O_BINARY", 0)))
            self._lock()
        except BaseException:
            self.close()
            raise

    def _lock(self) -> None:
        if sys.platform == "linux":
            try:
                region = struct.pack("hhqqi0q", fcntl.F_WRLCK, os.SEEK_SET, _LOCKED_BYTE, 1, 0)
                fcntl.fcntl(self._descriptors[0], fcntl.F_OFD_SETLK, region)
                return
            except AttributeError:
                pass
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
        if sys.platform != "win32":
            # Elsewhere, flock on the database itself would conflict with SQLite's lock.
            self._descriptors.append(os.open(os.path.realpath(self._path) + "-lock", os.O_CREAT | os.O_RDWR, 0o600))
            fcntl.flock(self._descriptors[1], fcntl.LOCK_EX | fcntl.LOCK_NB)

    def _read(self, page: int, page_bytes: int) -> bytes:
        os.lseek(self._descriptors[0], (page - 1) * page_bytes, os.SEEK_SET)
        return os.read(self._descriptors[0], page_bytes)

    def remember(self, pages: Iterable[int], page_bytes: int) -> None:
        """Notes the size of the file and some of its pages after a transaction."""
        self._size = os.fstat(self._descriptors[0]).st_size
        self._pages = {page: self._read(page, page_bytes) for page in pages}

    def check_and_forget(self) -> dict[int, bytes]:
        """Checks the file before a transaction, and returns the noted pages.

        SQLite would mix its cached pages with those of an overwritten file, and damage it.
        """
        pages = self._pages
        self._pages = {}
        if pages and os.fstat(self._descriptors[0]).st_size != self._size:
            raise self._changed()
        if any(self._read(page, len(content)) != content for page, content in pages.items()):
            raise self._changed()
        return pages

    def expect(self, page: int, content: bytes) -> None:
        """Checks that a noted page contains these bytes."""
        if content not in self._pages[page]:
            raise self._changed()

    def _changed(self) -> FileChanged:
        return FileChanged(f"the outbox {self._path} was overwritten or truncated: close it and open it again")

    def check_path(self) -> None:
        """SQLite goes on writing to a deleted file, whose records would be lost when the process ends."""
        with contextlib.suppress(FileNotFoundError):
            if os.stat(self._path).st_ino == self._identity[1]:
                return
        raise StorageError(f"the outbox {self._path} was deleted or replaced: flush it, close it and open it again")

    def close(self) -> None:
        while self._descriptors:
            os.close(self._descriptors.pop())
        if _guards.get(self._identity) is self:
            del _guards[self._identity]


def _close_inherited() -> None:
    """A child process would otherwise keep the locks after its parent has ended."""
    global _guards_lock
    _guards_lock = threading.Lock()
    for guard in list(_guards.values()):
        guard.close()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_close_inherited)
