"""Names the only image in an OCI layout, for `docker load` and `podman load`.

Usage: name_image.py FOLDER NAME:TAG
"""

import json
import sys
from pathlib import Path


def blob(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


def main(layout: Path, name: str) -> None:
    index = json.loads((layout / "index.json").read_text())
    [image] = index["manifests"]
    # Podman and containerd read this. The standard annotation keeps the bare tag, for skopeo.
    image["annotations"]["io.containerd.image.name"] = name
    (layout / "index.json").write_text(json.dumps(index))

    # Docker's own image store reads only this file.
    manifest = json.loads((layout / blob(image["digest"])).read_text())
    docker = {
        "Config": blob(manifest["config"]["digest"]),
        "RepoTags": [name],
        "Layers": [blob(layer["digest"]) for layer in manifest["layers"]],
    }
    (layout / "manifest.json").write_text(json.dumps([docker]))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
