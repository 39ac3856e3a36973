"""Compares bills of materials with the current versions in Debian's archive, and with the pinned GCC (docs/decisions/0102)."""
import collections
import getpass
import json
import pathlib
import re
import subprocess
import tempfile
import urllib.parse

from . import gcc
from .build import fail, run

CODENAMES = {"12": "bookworm", "13": "trixie"}
MIRROR = "http://deb.debian.org"
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
MAX_AGE_SECONDS = 7 * 24 * 3600  # Debian signs its security list for this long


def download_versions(codename, mirror, keyring):
    """Returns pairs of version and suite, by source package. It ignores this machine's package lists, which may be stale.

    The main suite counts too, because Debian leaves less urgent security fixes to its point releases. Its list never
    expires, so the age of the -updates list shows whether the mirror is still synchronized."""
    versions = collections.defaultdict(list)
    with tempfile.TemporaryDirectory() as directory:
        state = pathlib.Path(directory)
        (state / "lists/partial").mkdir(parents=True)
        (state / "sources.list").write_text(
            f"deb-src [signed-by={keyring}] {mirror}/debian {codename} main\n"
            f"deb-src [signed-by={keyring} valid-until-max={MAX_AGE_SECONDS}] {mirror}/debian {codename}-updates main\n"
            f"deb-src [signed-by={keyring} valid-until-max={MAX_AGE_SECONDS}] {mirror}/debian-security {codename}-security main\n")
        (state / "apt.conf").write_text(
            f'Dir::Etc::SourceList "{state}/sources.list"; Dir::Etc::SourceParts "/dev/null"; Dir::State::Lists "{state}/lists";\n'
            f'Dir::Cache "{state}"; APT::Sandbox::User "{getpass.getuser()}"; Acquire::AllowInsecureRepositories "false";\n'
            'Acquire::Check-Date "true"; Acquire::Check-Valid-Until "true"; Acquire::Min-ValidTime "0";\n#clear APT::Update;\n')
        apt = ["apt-get", "-c", state / "apt.conf"]
        update = subprocess.run([*apt, "-qq", "--error-on=any", "update"], capture_output=True, text=True)
        for suite in codename, f"{codename}-updates", f"{codename}-security":
            file = run(*apt, "indextargets", "--format", "$(FILENAME)", "Created-By: Sources", f"Codename: {suite}").split()
            text = run("/usr/lib/apt/apt-helper", "cat-file", *file) if file and update.returncode == 0 else ""
            if not text.strip():
                if suite.endswith("-updates"):  # it may be empty
                    continue
                fail(f"can't tell whether security updates are pending: a package list of {codename} is missing, expired or "
                     f"not signed. Check the connection to {mirror} and the clock.\n{update.stderr}")
            for record in text.strip().split("\n\n"):
                fields = dict(re.findall(r"(?m)^(Package|Version|Extra-Source-Only): (.*)$", record))
                if "Extra-Source-Only" not in fields:
                    versions[fields["Package"]].append((fields["Version"], suite))
    return versions


def require_current(bills, mirror=MIRROR, keyring=KEYRING):
    """Exits unless each library in the SPDX documents `bills` is known to have Debian's current version, or is the pinned GCC."""
    archives, problems = {}, []
    for bill in map(json.loads, bills):
        libraries = [each for each in bill["packages"] if each["name"] != "holdfast"]
        if not libraries:
            fail(f"can't tell whether security updates are pending: {bill['name']} lists no libraries")
        for library in libraries:
            if library["name"] == gcc.NAME:
                if library["versionInfo"] not in (pinned := gcc.pinned_versions(bill["name"].rpartition("-")[2])):
                    problems.append(f"{bill['name']}: gcc {library['versionInfo']} -> {' or '.join(pinned)} (tools/toolchains)")
                continue
            url = re.search(r'pkg:deb/debian/([^@]+)@([^?]+)\?arch=source&distro=debian-(\d+)"', json.dumps(library))
            if not url or url[3] not in CODENAMES:
                fail(f"can't tell whether security updates are pending: {library['name']} isn't from Debian {' or '.join(CODENAMES)}")
            source, linked, debian = map(urllib.parse.unquote, url.groups())
            if debian not in archives:
                archives[debian] = download_versions(CODENAMES[debian], mirror, keyring)
            known = archives[debian][source]
            if newer := [f"{version} ({suite})" for version, suite in known
                         if subprocess.run(["dpkg", "--compare-versions", linked, "ge", version]).returncode != 0]:
                problems.append(f"{bill['name']}: {source} {linked} -> {', '.join(newer)}")
            elif linked not in dict(known):  # a backport, or the list is older than the build
                problems.append(f"{bill['name']}: {source} {linked} isn't in the lists of Debian {debian}, so its state is unknown")
    if problems:
        fail("these libraries may lack security fixes:\n  " + "\n  ".join(problems) +
             "\nInstall a newer release, or run `apt-get update && apt-get upgrade` and build again.")
