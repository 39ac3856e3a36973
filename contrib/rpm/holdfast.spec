# tools/release_parts/packages.py puts the files of the Debian package into the source directory, and adds the changelog.
# The scripts are in Lua, so that the package can be installed into an empty root. They do nothing there.
%global __os_install_post %{nil}
%global _build_id_links none
%global _unitdir /usr/lib/systemd/system

Name: holdfast
Version: %{holdfast_version}
Release: 1
Summary: Distributed key-value store, compatible with etcd
Group: System Environment/Daemons
License: %{holdfast_licenses}
AutoReqProv: no

%description
Holdfast stores the configuration and the coordination data of a distributed
system. It has etcd's API, peer protocol and flags. This package contains the
server, the client, and a tool for offline maintenance.

%package client
Summary: Command line client for Holdfast and etcd
Group: Applications/Databases
AutoReqProv: no

%description client
This package contains only the client. It creates no service and no user.

%package as-etcd
Summary: The command names of etcd for Holdfast
Group: System Environment/Daemons
License: Apache-2.0
BuildArch: noarch
Requires: holdfast = %{version}
Conflicts: etcd

%description as-etcd
This package contains the commands of etcd as links to those of Holdfast.

%prep
%build

%install
cd %{_sourcedir}/files
install -D -m 644 -t %{buildroot}%{_unitdir} $(find . -name '*.service')
install -D -m 644 -t %{buildroot}/usr/share/licenses/holdfast ../LICENSE usr/share/doc/holdfast/LICENSES-OF-LIBRARIES.gz
install -D -m 644 -t %{buildroot}/usr/share/doc/holdfast usr/share/doc/holdfast/*.md* usr/share/doc/holdfast/*.yaml usr/share/doc/holdfast/*.json
install -D -m 644 -t %{buildroot}/usr/share/zsh/site-functions usr/share/zsh/vendor-completions/*
cp -r --parents etc usr/bin usr/lib/sysusers.d usr/share/man usr/share/bash-completion usr/share/fish %{buildroot}
for suffix in '' ctl utl; do ln -s holdfast$suffix %{buildroot}/usr/bin/etcd$suffix; done

%pre -p <lua>
-- rpm replaces an unedited holdfast.yml with one that restricts local access, which would lock out the member's clients.
-- The scripts of a transaction share their global variables.
local file = io.open("/etc/holdfast/holdfast.yml")
holdfast_admits_all_accounts = file and not ("\n" .. file:read("*a")):find("\nlocal-access-group:", 1, true)
if file then file:close() end

%post -p <lua>
local file = holdfast_admits_all_accounts and io.open("/etc/holdfast/holdfast.yml", "r+")
if file then
  local text = file:read("*a")
  local at = text:find("\nlocal-access-group:", 1, true)
  if at then
    file:seek("set", at)
    file:write("#", text:sub(at + 1))
    print("All local accounts can still use holdfast.service. To restrict that, uncomment local-access-group in /etc/holdfast/holdfast.yml.")
  end
  file:close()
end
if posix.access("/usr/bin/systemd-sysusers", "x") then
  os.execute("/usr/bin/systemd-sysusers holdfast.conf")
elseif posix.access("/usr/sbin/useradd", "x") and not posix.getpasswd("holdfast") then
  os.execute("/usr/sbin/useradd --system --user-group --home-dir /var/lib/holdfast --shell /sbin/nologin holdfast")
end
-- systemd would create it at the first start, but a move from etcd needs it before. It stays when the package is removed.
if posix.getpasswd("holdfast") and posix.mkdir("/var/lib/holdfast") then
  posix.chmod("/var/lib/holdfast", "rwx------")
  posix.chown("/var/lib/holdfast", "holdfast", "holdfast")
end
if posix.access("/run/systemd/system") then os.execute("systemctl daemon-reload") end

%preun -p <lua>
-- Without the binary, a unit that holdfast-migrate has switched would fail at its next start, and couldn't be rolled back.
for _, entry in ipairs(tonumber(arg[2]) == 0 and posix.dir("/etc/systemd/system") or {}) do
  local drop_in = "/etc/systemd/system/" .. entry .. "/zz-holdfast.conf"
  if posix.access(drop_in) then
    error("etcd's unit runs Holdfast (" .. drop_in .. "). Run 'holdfast-migrate rollback' first, or delete that file.")
  end
end
-- An upgrade restarts nothing, so that the members of a cluster can be restarted one after the other.
if tonumber(arg[2]) == 0 and posix.access("/run/systemd/system") then
  -- 0.1.0 accepted a data directory in its private temporary directory.
  if io.popen("find /tmp/systemd-private-*-holdfast* /var/tmp/systemd-private-*-holdfast* -name '*.wal' 2>/dev/null"):read() then
    error("Stopping a member would delete its data (PrivateTmp). Save a snapshot, and stop it yourself.")
  end
  os.execute("systemctl disable holdfast.service holdfast@.service; systemctl stop holdfast.service 'holdfast@*.service'")
end

%pre as-etcd -p <lua>
-- rpm would overwrite binaries that belong to no package.
for _, suffix in ipairs({"", "ctl", "utl"}) do
  local path = "/usr/bin/etcd" .. suffix
  if posix.access(path) and posix.stat(path, "ino") ~= posix.stat("/usr/bin/holdfast" .. suffix, "ino") then
    error("holdfast-as-etcd won't replace " .. path .. ". Migrate first, and then remove etcd.")
  end
end

%files
%license /usr/share/licenses/holdfast
%doc /usr/share/doc/holdfast
%dir /etc/holdfast
%config(noreplace) /etc/holdfast/holdfast.yml
/usr/bin/holdfast*
/usr/lib/sysusers.d/holdfast.conf
%{_unitdir}/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*

# rpm lets two packages own identical files.
%files client
%license /usr/share/licenses/holdfast
/usr/bin/holdfastctl
/usr/share/bash-completion/completions/holdfastctl
/usr/share/fish/vendor_completions.d/holdfastctl.fish
/usr/share/man/man1/holdfastctl.1.gz
/usr/share/zsh/site-functions/_holdfastctl

%files as-etcd
/usr/bin/etcd*

%changelog
