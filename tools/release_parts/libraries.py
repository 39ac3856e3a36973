"""Finds the libraries whose code is in the binaries of a build, for the bill of materials and the licences. It queries the
linker, so a new library can't be forgotten. Each file must come from Debian or be part of GCC's runtime."""
import collections
import functools
import hashlib
import json
import os
import pathlib
import re
import subprocess
import urllib.parse

from . import gcc
from .build import PROGRAMS, ROOT, date, fail, git, run

# SPDX expressions, by Debian's source package, and for GCC's runtime.
LICENSES = {
    "abseil": "Apache-2.0", "boost": "BSL-1.0", "c-ares": "MIT", "expat": "MIT", "fmtlib": "MIT",
    "gcc": "GPL-3.0-or-later WITH GCC-exception-3.1", "glibc": "LGPL-2.1-or-later", "jemalloc": "BSD-2-Clause",
    "libzstd": "BSD-3-Clause", "lmdb": "OLDAP-2.8", "lz4": "BSD-2-Clause",
    "nettle": "LGPL-3.0-or-later OR GPL-2.0-or-later", "nghttp2": "MIT",
    "openssl": "Apache-2.0", "protobuf": "BSD-3-Clause", "xxhash": "BSD-2-Clause", "yaml-cpp": "MIT", "zlib": "Zlib"}
HEADER_ONLY = "usr/include/boost/asio.hpp", "usr/include/fmt/format.h"
SYSROOT = ROOT / "build/arm64-root"  # of tools/sysroot

Library = collections.namedtuple("Library", "source version license copyright distribution", defaults=["Debian"])


def debian_release():
    return re.search(r'VERSION_ID="(.*)"', pathlib.Path("/etc/os-release").read_text())[1]


def package_with(file):
    """Returns the control record of the package, and the root in which it is installed."""
    if file.is_relative_to(SYSROOT):
        path = f"/{file.relative_to(SYSROOT)}"
        for listing in sorted(SYSROOT.glob("packages/*.list")):
            if {f".{path}", "." + path.removeprefix("/usr")} & set(listing.read_text().split("\n")):
                return listing.with_suffix(".control").read_text(), SYSROOT
    for path in str(file), str(file).removeprefix("/usr"):  # dpkg lists some files with their old path in /lib
        if owner := subprocess.run(["dpkg-query", "-S", path], capture_output=True, text=True).stdout:
            return run("dpkg-query", "-s", owner.split(": ")[0]), pathlib.Path("/")
    return fail(f"{file} was linked, but belongs to neither a Debian package nor GCC's runtime. Use Debian's libraries.")


def library_with(file):
    control, root = package_with(file)
    fields = dict(re.findall(r"(?m)^(\w+): (.*)$", control))
    source, version = re.match(r"(\S+)(?: \((.*)\))?", fields.get("Source", fields["Package"])).groups()
    family = re.sub(r"^boost.*", "boost", source)
    if family not in LICENSES:
        fail(f"the licence of {source} ({file}) isn't in {__file__}")
    text = (root / "usr/share/doc" / fields["Package"] / "copyright").read_text()
    if family == "boost":  # its licence requires no notices in binaries, and they would take two megabytes
        text = max(re.findall(r"(?m)^License: BSL-1.0\n(?: .*\n)*", text), key=len, default=text)
    return Library(source, version or fields["Version"], LICENSES[family], text)


@functools.cache
def libraries_of(build):
    inputs = {word.rstrip(":") for name in PROGRAMS for word in (build.folder / f"{name}.inputs").read_text().split()}
    files = {pathlib.Path(os.path.realpath(build.folder / word)) for word in inputs if word.endswith((".a", ".o"))}
    compiler = gcc.compiler_of(build.folder)
    files = {file for file in files if not file.is_relative_to(build.folder) and file.parent != compiler.runtime_directory}
    root = SYSROOT if any(file.is_relative_to(SYSROOT) for file in files) else pathlib.Path("/")
    files = {file for file in files if not file.name.startswith("libabsl_") or file.name == "libabsl_base.a"}  # to save time
    found = {library.source: library for library in map(library_with, sorted(files | {root / path for path in HEADER_ONLY}))}
    runtime = Library(gcc.NAME, compiler.version, LICENSES[gcc.NAME], compiler.notice(), compiler.distribution)
    return sorted([runtime, *found.values()])


def licenses(build):
    """Returns a text with the notices of all libraries, and the licences to which these refer."""
    parts = ["Holdfast's binaries contain the libraries below, unchanged. Debian has built all but gcc, and their source code is at\n"
             "https://snapshot.debian.org/package/NAME/VERSION/. To link the binaries with another version of a library, install\n"
             "that version and run `make build` in Holdfast's source code.\n"]
    parts += [f"{each.source} {each.version} ({each.license})\n\n{each.copyright}" for each in libraries_of(build)]
    for name in sorted(set(re.findall(r"/usr/share/common-licenses/([\w.-]*\w)", "".join(parts)))):
        if (file := pathlib.Path("/usr/share/common-licenses", name)).exists():
            parts.append(f"{file}\n\n{file.read_text()}")
    return f"\n{'=' * 80}\n".join(parts).encode()


def bill_of_materials(build):
    """Returns an SPDX 2.3 document in JSON."""
    def package(name, version, license_, supplier, **more):
        return {"SPDXID": f"SPDXRef-{name}", "name": name, "versionInfo": version, "supplier": f"Organization: {supplier}",
                "downloadLocation": "NOASSERTION", "filesAnalyzed": False, "licenseDeclared": license_, **more}

    def relation(first, kind, second):
        return {"spdxElementId": f"SPDXRef-{first}", "relationshipType": kind, "relatedSpdxElement": f"SPDXRef-{second}"}
    debian = debian_release()
    packages = [package("holdfast", build.version, "Apache-2.0", "The Holdfast authors", sourceInfo="commit " + git("rev-parse", "HEAD"))]
    relations = [relation("DOCUMENT", "DESCRIBES", "holdfast")]
    for each in libraries_of(build):
        url = f"pkg:deb/debian/{each.source}@{urllib.parse.quote(each.version)}?arch=source&distro=debian-{debian}"
        origin = {}
        if each.source == gcc.NAME:
            url = f"pkg:generic/gcc@{each.version}"
            origin["sourceInfo"] = f"libstdc++ and libgcc of {each.distribution}"
        packages.append(package(each.source, each.version, each.license, each.distribution.split()[0], **origin, externalRefs=[
            {"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": url}]))
        relations.append(relation("holdfast", "STATIC_LINK", each.source))
    digest = hashlib.sha256(json.dumps(packages).encode()).hexdigest()
    return json.dumps({
        "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT", "name": build.name,
        "documentNamespace": f"https://spdx.org/spdxdocs/{build.name}-{digest[:32]}",
        "creationInfo": {"created": f"{date():%Y-%m-%dT%H:%M:%SZ}", "creators": [f"Tool: holdfast-release-{build.version}"]},
        "packages": packages, "relationships": relations}, indent=1).encode() + b"\n"
