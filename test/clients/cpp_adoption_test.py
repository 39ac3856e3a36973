"""Adds the C++ client library to other projects: as a subproject, with find_package and with pkg-config, on several directory layouts,
and with GCC 12 and its runtime. Only one test builds the library."""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(os.environ["HOLDFAST_TOOLS"]).parent
PROGRAM = ROOT / "test/clients/older_program.cc"
VERSION = re.search(r"project\(holdfast VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text())[1]
SYSTEM_GCC = "/usr/bin/g++"  # GCC 12 on Debian 12
SDK = "src/transport/client_grpc"


def run(*command, fails=False, **environment):
    result = subprocess.run(command, capture_output=True, text=True, env=os.environ | environment, check=False)
    assert (result.returncode != 0) == fails, f"{command}: {result.stdout[-3000:]}{result.stderr[-3000:]}"
    return " ".join(result.stderr.split()) if fails else result.stdout


def project(directory, text):
    directory.mkdir(exist_ok=True)
    (directory / "CMakeLists.txt").write_text(f"cmake_minimum_required(VERSION 3.25)\nproject(app VERSION 7 LANGUAGES CXX)\n{text}")
    return "cmake", "-GNinja", "-S", directory, "-B", directory / "build"


def package_flags(directory, *options, **environment):
    return shlex.split(run("pkg-config", *options, "holdfast-client", PKG_CONFIG_PATH=str(directory), **environment))


@pytest.fixture(scope="module")
def client_packages(tmp_path_factory):
    """The environment in which pkg-config knows none of the server's packages."""
    directory = tmp_path_factory.mktemp("packages")
    for searched in run("pkg-config", "--variable=pc_path", "pkg-config").strip().split(":"):
        for path in pathlib.Path(searched).glob("*.pc"):
            if not re.search("lmdb|nettle|expat|lz4|zstd|yaml|jemalloc", path.name):
                shutil.copy(path, directory)
    return {"PKG_CONFIG_LIBDIR": str(directory), "PKG_CONFIG_PATH": ""}


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The directory with the archive of this build, after its prefix has been moved."""
    directory = tmp_path_factory.mktemp("installed")
    run("cmake", "--install", BUILD, "--prefix", directory / "first", "--component", "client")
    (directory / "first").rename(directory / "moved")
    # Debian's package has these paths.
    libraries = directory / "moved/lib" / run(SYSTEM_GCC, "-print-multiarch").strip()
    assert (libraries / "cmake/holdfast-client/holdfast-client-config.cmake").exists()
    return libraries


@pytest.fixture(scope="module")
def empty_packages(tmp_path_factory, installed):
    """The environment in which the client's dependencies have no flags. pkg-config needs seconds to collect Abseil's."""
    directory = tmp_path_factory.mktemp("empty")
    for name in re.search("Requires: (.*)", (installed / "pkgconfig/holdfast-client.pc").read_text())[1].split():
        (directory / f"{name}.pc").write_text(f"Name: {name}\nDescription: empty\nVersion: 1\n")
    return {"PKG_CONFIG_LIBDIR": str(directory)}


@pytest.fixture(scope="module")
def old_program(tmp_path_factory, installed):
    """older_program.cc, compiled with the system's compiler."""
    path = tmp_path_factory.mktemp("program") / "program.o"
    run(SYSTEM_GCC, "-std=c++20", "-fPIC", "-c", PROGRAM, "-o", path, *package_flags(installed / "pkgconfig", "--cflags"))
    return path


def check_with_old_runtime(archive, old_program, installed, directory):
    """Links the whole archive into a program and into a shared library, and runs both."""
    # A newer GCC may have put its runtime next to the system's, and taken over the symbolic link.
    runtimes = pathlib.Path(run(SYSTEM_GCC, "-print-file-name=libstdc++.so").strip()).resolve().parent.glob("libstdc++.so.6.0.??")
    oldest = min(runtimes)
    for name in "libstdc++.so", "libstdc++.so.6":
        (directory / name).symlink_to(oldest)
    shutil.copy(archive, directory)
    link = (SYSTEM_GCC, old_program, f"-L{directory}", "-Wl,--no-undefined,--whole-archive", "-lholdfast-client", "-Wl,--no-whole-archive",
            *package_flags(installed / "pkgconfig", "--libs"))
    assert str(directory / "libstdc++.so") in run(*link, "-Wl,--trace", "-o", directory / "program")
    run(*link, "-shared", "-o", directory / "libplugin.so")
    run(SYSTEM_GCC, f"-L{directory}", f"-Wl,-rpath-link={directory}", "-lplugin", "-o", directory / "host")
    for program in directory / "program", directory / "host":
        environment = {"LD_LIBRARY_PATH": str(directory), "LD_BIND_NOW": "1"}
        assert f"libstdc++.so.6 => {directory}/" in run("ldd", program, **environment)
        assert run(program, **environment) == "INVALID_ARGUMENT\n"


def test_the_archive_works_with_the_oldest_runtime(installed, old_program, tmp_path):
    check_with_old_runtime(installed / "libholdfast-client.a", old_program, installed, tmp_path)


def test_a_subproject_builds_only_the_client_and_leaves_its_parent_alone(client_packages, installed, old_program, tmp_path):
    (tmp_path / "modules").mkdir()
    for name in "compiler", "layers", "holdfast":
        (tmp_path / f"modules/{name}.cmake").write_text("message(FATAL_ERROR \"This is the parent's module\")")
    configure = project(tmp_path, f"""
        set(CMAKE_MODULE_PATH ${{PROJECT_SOURCE_DIR}}/modules)
        add_compile_options(-Werror -Wpedantic)
        function(describe result)
          get_cmake_property(names VARIABLES)
          list(FILTER names INCLUDE REGEX "^CMAKE_(BUILD|CXX_(FLAGS|STANDARD)|EXPORT|INSTALL|MODULE_PATH|UNITY|.*OUTPUT_DIRECTORY)")
          foreach(name IN LISTS names)
            string(APPEND text "${{name}}=${{${{name}}}}\\n")
          endforeach()
          set(${{result}} "${{text}}" PARENT_SCOPE)
        endfunction()
        describe(before)
        include(FetchContent)
        FetchContent_Declare(holdfast SOURCE_DIR {ROOT})
        FetchContent_MakeAvailable(holdfast)
        describe(after)
        if(NOT before STREQUAL after)
          message(FATAL_ERROR "Before:\\n${{before}}After:\\n${{after}}")
        endif()
        add_executable(app {PROGRAM})
        target_link_libraries(app holdfast::client)
        set_target_properties(app PROPERTIES EXPORT_COMPILE_COMMANDS ON)""")
    build = tmp_path / "build"
    (build / ".cmake/api/v1/query").mkdir(parents=True)
    (build / ".cmake/api/v1/query/codemodel-v2").touch()
    run(*configure, "-DCMAKE_DISABLE_FIND_PACKAGE_yaml-cpp=ON", **client_packages)  # without a build type
    model = json.loads(next(build.glob(".cmake/api/v1/reply/codemodel-v2-*")).read_text())
    names = {target["name"] for target in model["configurations"][0]["targets"]}
    assert {name for name in names if not name.startswith("holdfast")} == {"app"}
    assert not names & {"holdfast", "holdfastctl", "holdfast_raft", "holdfast_backend"}
    [command] = json.loads((build / "compile_commands.json").read_text())
    assert not re.search(r" -(O|D_|f|Wall|w |std=\w+\+\+23)|/src/foundation", command["command"])

    run(*configure, "-DCMAKE_BUILD_TYPE=Debug", "-DHOLDFAST_DEBUG_LEVEL=0", **client_packages)
    run("cmake", "--build", build, "--parallel", os.environ.get("JOBS", "2"), **client_packages)
    assert run(build / "app") == "INVALID_ARGUMENT\n"
    run("cmake", "--install", build, "--prefix", tmp_path / "prefix")
    assert not (tmp_path / "prefix").exists()
    (tmp_path / "old").mkdir()
    check_with_old_runtime(build / "_deps/holdfast-build" / SDK / "libholdfast-client.a", old_program, installed, tmp_path / "old")


@pytest.fixture(scope="module")
def client_only(tmp_path_factory):
    """One build directory for all layouts, because the first configuration is the slowest."""
    return tmp_path_factory.mktemp("client-only")


@pytest.mark.parametrize(("libraries", "headers"), [("lib", "include"), ("lib64", "dev/include"), ("lib/some-linux-gnu", "include"),
                                                    ("/else where/lib", "include"), ("lib", "/else where/include")])
def test_programs_find_the_library_in_any_layout(client_packages, empty_packages, client_only, tmp_path, libraries, headers):
    libraries, headers = (f"{tmp_path}{path}" if path.startswith("/") else path for path in (libraries, headers))
    prefix = tmp_path / "a prefix"
    run("cmake", "-GNinja", "-S", ROOT, "-B", client_only, "-DHOLDFAST_CLIENT_ONLY=ON", "-DCMAKE_DISABLE_FIND_PACKAGE_yaml-cpp=ON",
        f"-DCMAKE_INSTALL_PREFIX={prefix}", f"-DCMAKE_INSTALL_LIBDIR={libraries}", f"-DCMAKE_INSTALL_INCLUDEDIR={headers}",
        **client_packages)
    # Instead of building them again.
    for path in BUILD / SDK / "libholdfast-client.a", *BUILD.glob("proto/gen/holdfast/*.pb.h"):
        shutil.copy(path, client_only / path.relative_to(BUILD))
    run("cmake", "--install", client_only)
    if os.path.isabs(libraries):
        assert "CMAKE_INSTALL_PREFIX instead" in run("cmake", "--install", client_only, "--prefix", tmp_path / "other", fails=True)
    else:
        prefix = prefix.rename(tmp_path / "moved prefix")
    libraries, headers = prefix / libraries, prefix / headers
    assert (libraries / "libholdfast-client.a").exists()
    assert (headers / "holdfast/client.h").exists()

    flags = package_flags(libraries / "pkgconfig", "--cflags-only-I", "--libs-only-L", **empty_packages)
    assert {f"-I{headers}", f"-L{libraries}"} <= {flag[:2] + os.path.normpath(flag[2:]) for flag in flags}
    configure = project(tmp_path / "app", f"""
        find_package(holdfast-client {VERSION} EXACT REQUIRED)
        get_target_property(archive holdfast::client IMPORTED_LOCATION)
        get_target_property(headers holdfast::client INTERFACE_INCLUDE_DIRECTORIES)
        message(STATUS "found ${{archive}} and ${{headers}}.")""")
    found = run(*configure, f"-Dholdfast-client_DIR={libraries}/cmake/holdfast-client", **empty_packages)
    assert f"found {libraries}/libholdfast-client.a and {headers}." in found


def test_find_package_checks_the_version_and_the_dependencies(installed, empty_packages, tmp_path):
    configure = *project(tmp_path, "find_package(holdfast-client ${WANTED} REQUIRED)"), f"-DCMAKE_PREFIX_PATH={installed.parents[1]}"
    assert "development packages" in run(*configure, fails=True, PKG_CONFIG_LIBDIR=str(tmp_path), PKG_CONFIG_PATH="")
    assert f"version: {VERSION}" in run(*configure, "-DWANTED=99", fails=True)
    run(*configure, "-DWANTED=0.2", **empty_packages)


def test_a_plain_build_omits_the_developers_programs(tmp_path):
    run("cmake", "-GNinja", "-S", ROOT, "-B", tmp_path)
    built = run("ninja", "-C", tmp_path, "-t", "inputs", "all").split()
    assert [path for path in built if path.startswith("apps/holdfastctl/") and path.endswith(".o")]
    assert not [path for path in built if path.startswith("dev/") and path.endswith(".o")]
    assert "\ndev/sim/" in run("ninja", "-C", tmp_path, "-t", "inputs", "holdfast-sim")
