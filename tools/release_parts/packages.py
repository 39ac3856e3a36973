"""Makes the packages for Debian from contrib/debian, and those for RPM from contrib/rpm."""
import email.utils
import os
import pathlib
import re
import shutil
import tempfile

from . import gcc, libraries
from .build import ROOT, date, epoch, ignored_files, run

MAINTAINER = re.search(r"Maintainer: (.*)", (ROOT / "contrib/debian/control").read_text())[1]


def debs_of(build, contrib=ROOT / "contrib"):
    """Returns the contents by file name. Tests pass the `contrib` directory of an earlier release."""
    with tempfile.TemporaryDirectory() as folder:
        debian = pathlib.Path(folder, "source/debian")
        shutil.copytree(contrib / "debian", debian)
        shutil.copytree(ROOT / "examples", debian / "examples",
                        ignore=lambda folder, names: [name for name in names if pathlib.Path(folder, name) in ignored_files()])
        (debian / "LICENSES-OF-LIBRARIES").write_bytes(libraries.licenses(build))
        # Static-Built-Using can name only Debian's source packages.
        sources = [f"{each.source} (= {each.version})" for each in libraries.libraries_of(build) if each.source != gcc.NAME]
        (debian / "holdfast.substvars.in").write_text(f"holdfast:Libraries={', '.join(sources)}\n")
        (debian / "changelog").write_text(
            f"holdfast ({build.version}) unstable; urgency=medium\n\n"
            f"  * Version {build.version}. The changes are in /usr/share/doc/holdfast/CHANGELOG.md.gz.\n\n"
            f" -- {MAINTAINER}  {email.utils.format_datetime(date())}\n")
        for file in debian.rglob("*"):  # dpkg keeps times before SOURCE_DATE_EPOCH, which would be those of the checkout
            os.utime(file, (epoch(), epoch()), follow_symlinks=False)
        run("env", f"BUILD={build.folder}", f"SOURCE_DATE_EPOCH={epoch()}", "dpkg-buildpackage", "--build=binary",
            f"--host-arch={build.architecture}", "--no-check-builddeps", "--no-sign", cwd=debian.parent)
        return {file.name: file.read_bytes() for file in pathlib.Path(folder).glob("*.deb")}


def rpms_of(build, deb, contrib=ROOT / "contrib"):
    """Returns the contents by file name. The files come from `deb`, the contents of Debian's package holdfast."""
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "holdfast.deb").write_bytes(deb)
        run("dpkg-deb", "--extract", "holdfast.deb", "files", cwd=directory)
        shutil.copy(ROOT / "LICENSE", directory)
        spec = pathlib.Path(directory, "holdfast.spec")
        spec.write_text((contrib / "rpm/holdfast.spec").read_text() +
                        f"* {date():%a %b %d %Y} {MAINTAINER} - {build.version}-1\n- See CHANGELOG.md.gz.\n")
        licenses = sorted({"Apache-2.0", *(f"({each.license})" if " " in each.license else each.license
                                           for each in libraries.libraries_of(build))})
        macros = {"_topdir": directory, "_sourcedir": directory, "_tmppath": directory, "_dbpath": directory, "holdfast_version": build.version,
                  "holdfast_licenses": " AND ".join(licenses), "_buildhost": "holdfast", "use_source_date_epoch_as_buildtime": 1,
                  "clamp_mtime_to_source_date_epoch": 1, "_binary_payload": "w6.gzdio"}
        run("env", f"HOME={directory}", f"SOURCE_DATE_EPOCH={epoch()}", "rpmbuild", "-bb", f"--target={build.machine}-linux",
            *(f"--define={name} {value}" for name, value in macros.items()), spec)
        return {file.name: file.read_bytes() for file in pathlib.Path(directory).glob("RPMS/*/*.rpm")}
