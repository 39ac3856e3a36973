"""Describes the GCC of a build. Its runtime, libstdc++ and libgcc, is the only code in the binaries that isn't ours or Debian's."""
import dataclasses
import pathlib
import re

from .build import ROOT, run

NAME = "gcc"  # in `--libraries` and the bill of materials


@dataclasses.dataclass(frozen=True)
class Compiler:
    version: str  # "16.2.0"
    distribution: str  # "conda-forge gcc 16.2.0-7"
    runtime_directory: pathlib.Path

    def notice(self) -> str:
        return (f"libstdc++ and libgcc, as built in {self.distribution}.\n"
                "Copyright (C) Free Software Foundation, Inc.\n"
                "Licensed under the GNU General Public License, version 3 or later (/usr/share/common-licenses/GPL-3),\n"
                "with the GCC Runtime Library Exception, version 3.1 (https://www.gnu.org/licenses/gcc-exception-3.1.html).\n"
                f"The source code is at https://gcc.gnu.org/pub/gcc/releases/gcc-{self.version}/.\n")


def compiler_of(build_directory: pathlib.Path) -> Compiler:
    description = max(build_directory.glob("CMakeFiles/*/CMakeCXXCompiler.cmake"), key=lambda file: file.stat().st_mtime)
    program = re.findall(r'set\(CMAKE_CXX_COMPILER "(.*)"\)', description.read_text())[0]
    return Compiler(version=run(program, "-dumpfullversion").strip(),
                    distribution=re.findall(r"\((.*)\)", run(program, "--version"))[0],
                    runtime_directory=pathlib.Path(run(program, "-print-libgcc-file-name").strip()).resolve().parent)


def pinned_versions(architecture: str) -> list[str]:
    """Returns the releases of GCC with which `make release` builds for the architecture."""
    programs = ["g++", "aarch64-linux-gnu-g++"] if architecture == "arm64" else ["g++"]
    return [run(ROOT / "tools/toolchains", "pinned", program).strip() for program in programs]
