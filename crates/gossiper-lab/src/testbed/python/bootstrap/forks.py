"""The fork server, which saves each node the start of an interpreter. See `os/unix/fork.rs`."""

from __future__ import annotations

import os

read = os.read


def serve() -> None:
    """Answers the host's requests on the socket at stdin. Returns only in a new node."""
    os.write(0, b"%d\n" % os.getpid())
    while request := read(0, 4096).split():
        if request[0] == b"fork":
            pipes = list(map(os.open, request[1:], (os.O_RDONLY, os.O_WRONLY, os.O_WRONLY)))
            answer = os.fork()
            for number, pipe in enumerate(pipes):
                if answer == 0:
                    os.dup2(pipe, number)
                os.close(pipe)
            if answer == 0:
                return
            os.setpgid(answer, answer)
        else:
            ended, status = os.waitpid(int(request[1]), os.WNOHANG if request[0] == b"poll" else 0)
            answer = status if ended else -1
        os.write(0, b"%d\n" % answer)
    os._exit(0)
