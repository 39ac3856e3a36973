#include <memory>

#include "absl/strings/ascii.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/standard_input.h"
#include "fmt/format.h"
#include "kv_syntax/kv_requests.h"
#include "os/posix_file_system.h"

namespace holdfast::ctl {

namespace {

constexpr const char* kRoot = "root";

void refuse_unless(bool condition, const char* error) {
  if (!condition) refuse_arguments(error);
}

pb::AuthenticateRequest read_root_login(CommandContext& session, const std::string& path) {
  os::PosixFileSystem files;
  const auto password = config::read_password_file(files, path);
  if (!password.ok()) throw cli::Exit{cli::kExitError, std::string(message(password.status())), ""};
  pb::AuthenticateRequest login;
  login.set_name(kRoot);
  client::Options as_root = session.client_options();
  as_root.user = kRoot;
  login.set_password(working_password(std::move(as_root), *password, session.options().command_timeout));
  return login;
}

// Gives root its password. Returns false if authentication is enabled already, and the password is right.
bool prepare_root(CommandContext& session, const pb::AuthenticateRequest& login) {
  const absl::Status logged_in = session.client().call(login, session.short_call()).status();
  if (logged_in.ok()) return false;
  if (!is(logged_in, EtcdError::auth_not_enabled)) session.fail(logged_in);
  pb::AuthUserAddRequest add;
  add.set_name(kRoot);
  add.set_password(login.password());
  if (const absl::Status added = session.client().call(add, session.short_call()).status(); !added.ok()) {
    if (!is(added, EtcdError::user_already_exist)) session.fail(added);
    pb::AuthUserChangePasswordRequest change;
    change.set_name(kRoot);
    change.set_password(login.password());
    session.call(change);
  }
  return true;
}

// Until authentication was enabled, anybody could create users.
void report_earlier_users(CommandContext& session, const pb::AuthenticateRequest& login) {
  client::CallOptions as_root = session.short_call();
  as_root.metadata.emplace_back("token", session.call(login).token());
  const auto list = session.client().call(pb::AuthUserListRequest(), as_root);
  if (!list.ok()) session.fail(list.status());
  for (const std::string& user : list->users())
    if (user != kRoot)
      fmt::print(stderr,
                 "Warning: the user {} was created while authentication was off, and keeps its roles. Check it with "
                 "`user get`.\n",
                 go_quote(user));
}

// The root user must exist, or have a password file. Its role is created if necessary.
void enable(CommandContext& session, const std::string& password_file, const cli::Arguments& arguments) {
  refuse_unless(arguments.empty(), "auth enable command does not accept any arguments");
  const auto login = password_file.empty() ? std::nullopt : std::optional(read_root_login(session, password_file));
  if (login && !prepare_root(session, *login)) return write("Authentication Enabled\n");
  client::Client& client = session.client();
  absl::Status enabled = client.call(pb::AuthEnableRequest(), session.short_call()).status();
  if (is(enabled, EtcdError::root_role_not_exist)) {
    pb::AuthRoleAddRequest role;
    role.set_name(kRoot);
    const absl::Status added = client.call(role, session.short_call()).status();
    if (!added.ok() && !is(added, EtcdError::role_already_exist)) session.fail(added);
    pb::AuthUserGrantRoleRequest grant;
    grant.set_user(kRoot);
    grant.set_role(kRoot);
    session.call(grant);
    enabled = client.call(pb::AuthEnableRequest(), session.short_call()).status();
  }
  if (!enabled.ok()) session.fail(enabled);
  write("Authentication Enabled\n");
  if (login) report_earlier_users(session, *login);
}

void disable(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.empty(), "auth disable command does not accept any arguments");
  session.call(pb::AuthDisableRequest());
  write("Authentication Disabled\n");
}

void show_status(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.empty(), "auth status command does not accept any arguments");
  session.show(pb::AuthStatusRequest(), [](const pb::AuthStatusResponse& status) {
    return fmt::format("Authentication Status: {}\nAuthRevision: {}\n", status.enabled(), status.authrevision());
  });
}

struct UserOptions {
  bool interactive = true;
  std::string password, password_file;
  bool no_password = false;
  bool detail = false;
};

std::string prompt_new_password(const std::string& user) {
  const std::string password = prompt_password(fmt::format("Password of {}: ", user));
  refuse_unless(!password.empty(), "empty password");
  refuse_unless(prompt_password(fmt::format("Type password of {} again for confirmation: ", user)) == password,
                "given passwords are different");
  return password;
}

std::string new_password(const UserOptions& options, const std::string& user) {
  if (!options.password_file.empty()) return read_secret(options.password_file).text;
  if (options.interactive) return prompt_new_password(user);
  return cli::read_password_line().value_or(config::WrittenPassword()).text;
}

// An unset variable in `user add root:$PASSWORD` would open the cluster to everybody.
void refuse_empty_password_of_root(const std::string& user, const std::string& password) {
  refuse_unless(
      user != kRoot || !password.empty(),
      "the root password must not be empty; use --no-password for a user who logs in only with a certificate");
}

void add_user(CommandContext& session, const UserOptions& options, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "user add command requires user name as its argument");
  pb::AuthUserAddRequest request;
  request.set_name(arguments[0]);
  request.mutable_options()->set_no_password(options.no_password);
  const size_t colon = arguments[0].find(':');
  refuse_unless(options.password_file.empty() || (options.password.empty() && !options.no_password),
                "--new-user-password-file can't be combined with --new-user-password or --no-password");
  if (!options.no_password) {
    if (!options.password.empty()) {
      request.set_password(options.password);
    } else if (colon != std::string::npos && options.password_file.empty()) {
      request.set_name(arguments[0].substr(0, colon));
      request.set_password(arguments[0].substr(colon + 1));
      refuse_unless(colon > 0, "empty user name is not allowed");
    } else {
      request.set_password(new_password(options, arguments[0]));
    }
    refuse_empty_password_of_root(request.name(), request.password());
  }
  session.show(request,
               [&](const pb::AuthUserAddResponse&) { return fmt::format("User {} created\n", request.name()); });
}

void change_password(CommandContext& session, const UserOptions& options, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "user passwd command requires user name as its argument");
  pb::AuthUserChangePasswordRequest request;
  request.set_name(arguments[0]);
  request.set_password(new_password(options, arguments[0]));
  refuse_empty_password_of_root(request.name(), request.password());
  session.show(request, [](const pb::AuthUserChangePasswordResponse&) { return std::string("Password updated\n"); });
}

void delete_user(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "user delete command requires user name as its argument");
  pb::AuthUserDeleteRequest request;
  request.set_name(arguments[0]);
  session.show(request,
               [&](const pb::AuthUserDeleteResponse&) { return fmt::format("User {} deleted\n", arguments[0]); });
}

std::string range_text(const authpb::Permission& permission) {
  const std::string key = shown_name(permission.key());
  const std::string& end = permission.range_end();
  if (end.empty()) return fmt::format("\t{}\n", key);
  std::string text = end == std::string(1, '\0') ? fmt::format("\t[{}, <open ended>", key)
                                                 : fmt::format("\t[{}, {})", key, shown_name(end));
  if (!key.empty() && client::prefix_end(permission.key()) == end) text += fmt::format(" (prefix {})", key);
  return text + "\n";
}

std::string role_text(const std::string& name, const pb::AuthRoleGetResponse& role) {
  std::string read = "KV Read:\n", written = "KV Write:\n";
  if (name == kRoot && role.perm().empty()) {
    read += "\t[, <open ended>\n";
    written += "\t[, <open ended>\n";
  }
  for (const authpb::Permission& permission : role.perm()) {
    if (permission.permtype() != authpb::Permission::WRITE) read += range_text(permission);
    if (permission.permtype() != authpb::Permission::READ) written += range_text(permission);
  }
  return fmt::format("Role {}\n{}{}", shown_name(name), read, written);
}

void show_role(CommandContext& session, const std::string& name) {
  pb::AuthRoleGetRequest request;
  request.set_role(name);
  session.show(request, [&](const pb::AuthRoleGetResponse& role) { return role_text(name, role); });
}

void show_user(CommandContext& session, const UserOptions& options, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "user get command requires user name as its argument");
  pb::AuthUserGetRequest request;
  request.set_name(arguments[0]);
  if (!options.detail) {
    return session.show(request, [&](const pb::AuthUserGetResponse& user) {
      std::string text = fmt::format("User: {}\nRoles:", arguments[0]);
      for (const std::string& role : user.roles()) text += " " + shown_name(role);
      return text + "\n";
    });
  }
  const pb::AuthUserGetResponse user = session.call(request);
  write(fmt::format("User: {}\n", arguments[0]));
  for (const std::string& role : user.roles()) {
    write("\n");
    show_role(session, role);
  }
}

template <class Names>
std::string lines(const Names& names) {
  std::string text;
  for (const std::string& name : names) text += shown_name(name) + "\n";
  return text;
}

void show_users(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.empty(), "user list command requires no arguments");
  session.show(pb::AuthUserListRequest(), [](const pb::AuthUserListResponse& all) { return lines(all.users()); });
}

void grant_role(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 2, "user grant command requires user name and role name as its argument");
  pb::AuthUserGrantRoleRequest request;
  request.set_user(arguments[0]);
  request.set_role(arguments[1]);
  session.show(request, [&](const pb::AuthUserGrantRoleResponse&) {
    return fmt::format("Role {} is granted to user {}\n", arguments[1], arguments[0]);
  });
}

void revoke_role(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 2, "user revoke-role requires user name and role name as its argument");
  pb::AuthUserRevokeRoleRequest request;
  request.set_name(arguments[0]);
  request.set_role(arguments[1]);
  session.show(request, [&](const pb::AuthUserRevokeRoleResponse&) {
    return fmt::format("Role {} is revoked from user {}\n", arguments[1], arguments[0]);
  });
}

void add_role(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "role add command requires role name as its argument");
  pb::AuthRoleAddRequest request;
  request.set_name(arguments[0]);
  session.show(request, [&](const pb::AuthRoleAddResponse&) { return fmt::format("Role {} created\n", arguments[0]); });
}

void delete_role(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() == 1, "role delete command requires role name as its argument");
  pb::AuthRoleDeleteRequest request;
  request.set_role(arguments[0]);
  session.show(request,
               [&](const pb::AuthRoleDeleteResponse&) { return fmt::format("Role {} deleted\n", arguments[0]); });
}

void show_roles(CommandContext& session, const cli::Arguments& arguments) {
  refuse_unless(arguments.empty(), "role list command requires no arguments");
  session.show(pb::AuthRoleListRequest(), [](const pb::AuthRoleListResponse& all) { return lines(all.roles()); });
}

// Returns the range of a permission. Unlike in requests for keys, an empty key stands for "\0".
kv_syntax::KeyArguments permission_range(const cli::Arguments& arguments, const kv_syntax::RangeFlags& options) {
  refuse_unless(!options.prefix || !options.from_key, "--from-key and --prefix flags are mutually exclusive");
  if (arguments.size() > 1 && !arguments[0].empty()) {
    refuse_unless(!options.prefix, "unexpected endkey argument with --prefix flag");
    refuse_unless(!options.from_key, "unexpected endkey argument with --from-key flag");
  }
  if (arguments[0].empty())
    return {std::string(1, '\0'), std::string(options.prefix || options.from_key ? 1 : 0, '\0')};
  return kv_syntax::key_range(arguments, options);
}

authpb::Permission::Type permission_type(const std::string& name) {
  authpb::Permission::Type type;
  if (!authpb::Permission::Type_Parse(absl::AsciiStrToUpper(name), &type))
    refuse_arguments(fmt::format("invalid permission type: {}", name), "The types are read, write and readwrite.");
  return type;
}

void grant_permission(CommandContext& session, const kv_syntax::RangeFlags& options, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() >= 3,
                "role grant command requires role name, permission type, and key [endkey] as its argument");
  pb::AuthRoleGrantPermissionRequest request;
  request.set_name(arguments[0]);
  request.mutable_perm()->set_permtype(permission_type(arguments[1]));
  const kv_syntax::KeyArguments range = permission_range({arguments.begin() + 2, arguments.end()}, options);
  request.mutable_perm()->set_key(range.key);
  request.mutable_perm()->set_range_end(range.end);
  session.show(request, [&](const pb::AuthRoleGrantPermissionResponse&) {
    return fmt::format("Role {} updated\n", arguments[0]);
  });
}

void revoke_permission(CommandContext& session, const kv_syntax::RangeFlags& options, const cli::Arguments& arguments) {
  refuse_unless(arguments.size() >= 2,
                "role revoke-permission command requires role name and key [endkey] as its argument");
  pb::AuthRoleRevokePermissionRequest request;
  request.set_role(arguments[0]);
  const kv_syntax::KeyArguments range = permission_range({arguments.begin() + 1, arguments.end()}, options);
  request.set_key(range.key);
  request.set_range_end(range.end);
  session.show(request, [&](const pb::AuthRoleRevokePermissionResponse&) {
    const std::string& key = arguments[1];
    if (range.end.empty()) return fmt::format("Permission of key {} is revoked from role {}\n", key, arguments[0]);
    return fmt::format("Permission of range [{}, {} is revoked from role {}\n", key,
                       range.end == std::string(1, '\0') ? "<open ended>" : range.end + ")", arguments[0]);
  });
}

// Completes a user, and then a role if `then_role`.
auto complete_user(CommandContext& session, bool then_role) {
  return [&session, then_role](const cli::Arguments& before, const std::string&) -> std::vector<std::string> {
    if (before.empty()) return list_users(session);
    return then_role && before.size() == 1 ? list_roles(session) : std::vector<std::string>();
  };
}

auto complete_role(CommandContext& session) {
  return [&session](const cli::Arguments& before, const std::string&) {
    return before.empty() ? list_roles(session) : std::vector<std::string>();
  };
}

}  // namespace

cli::Command auth_command(CommandContext& session) {
  cli::Command command;
  const auto password_file = std::make_shared<std::string>();  // shared by the flag and the function
  command.usage = "auth <enable or disable>";
  command.summary = "Enable or disable authentication";
  command.group = kAuthGroup;
  command.commands = {
      {.usage = "enable",
       .summary = "Enable authentication; the root user must exist",
       .flags = {{"root-password-file", password_file.get(),
                  "first create the root user with the password in `FILE`; if authentication is already enabled, only "
                  "verify the password"}},
       .run = [&session,
               password_file](const cli::Arguments& arguments) { enable(session, *password_file, arguments); }},
      {.usage = "disable",
       .summary = "Disable authentication",
       .run = [&session](const cli::Arguments& arguments) { disable(session, arguments); }},
      {.usage = "status",
       .summary = "Show whether authentication is enabled",
       .run = [&session](const cli::Arguments& arguments) { show_status(session, arguments); }},
  };
  return command;
}

cli::Command user_command(CommandContext& session) {
  const auto options = std::make_shared<UserOptions>();  // shared by the flags and the functions
  const cli::Flag interactive("interactive", &options->interactive,
                              "ask for the password on the terminal; if false, read it from standard input");
  const cli::Flag password_file("new-user-password-file", &options->password_file, "read the new password from `FILE`");
  cli::Command command;
  command.usage = "user <subcommand>";
  command.summary = "Manage users";
  command.group = kAuthGroup;
  command.commands = {
      {.usage = "add <user name or user:password> [options]",
       .summary = "Add a user",
       .flags = {interactive,
                 password_file,
                 {"new-user-password", &options->password, "password of the new user"},
                 {"no-password", &options->no_password, "create a user who can log in only with a certificate"}},
       .run = [&session, options](const cli::Arguments& arguments) { add_user(session, *options, arguments); }},
      {.usage = "delete <user name>",
       .summary = "Delete a user",
       .run = [&session](const cli::Arguments& arguments) { delete_user(session, arguments); },
       .complete = complete_user(session, false)},
      {.usage = "get <user name> [options]",
       .summary = "Show the roles of a user",
       .flags = {{"detail", &options->detail, "also show the permissions of the roles"}},
       .run = [&session, options](const cli::Arguments& arguments) { show_user(session, *options, arguments); },
       .complete = complete_user(session, false)},
      {.usage = "list",
       .summary = "List all users",
       .run = [&session](const cli::Arguments& arguments) { show_users(session, arguments); }},
      {.usage = "passwd <user name> [options]",
       .summary = "Change the password of a user",
       .flags = {interactive, password_file},
       .run = [&session, options](const cli::Arguments& arguments) { change_password(session, *options, arguments); },
       .complete = complete_user(session, false)},
      {.usage = "grant-role <user name> <role name>",
       .summary = "Grant a role to a user",
       .run = [&session](const cli::Arguments& arguments) { grant_role(session, arguments); },
       .complete = complete_user(session, true)},
      {.usage = "revoke-role <user name> <role name>",
       .summary = "Revoke a role from a user",
       .run = [&session](const cli::Arguments& arguments) { revoke_role(session, arguments); },
       .complete = complete_user(session, true)},
  };
  return command;
}

cli::Command role_command(CommandContext& session) {
  const auto options = std::make_shared<kv_syntax::RangeFlags>();  // shared by the flags and the functions
  const std::vector<cli::Flag> range = {
      {"prefix", &options->prefix, "apply to all keys with this prefix"},
      {"from-key", &options->from_key, "apply to this key and all keys that sort after it"}};
  cli::Command command;
  command.usage = "role <subcommand>";
  command.summary = "Manage roles and their permissions";
  command.group = kAuthGroup;
  command.commands = {
      {.usage = "add <role name>",
       .summary = "Add a role",
       .run = [&session](const cli::Arguments& arguments) { add_role(session, arguments); }},
      {.usage = "delete <role name>",
       .summary = "Delete a role",
       .run = [&session](const cli::Arguments& arguments) { delete_role(session, arguments); },
       .complete = complete_role(session)},
      {.usage = "get <role name>",
       .summary = "Show the permissions of a role",
       .run =
           [&session](const cli::Arguments& arguments) {
             refuse_unless(arguments.size() == 1, "role get command requires role name as its argument");
             show_role(session, arguments[0]);
           },
       .complete = complete_role(session)},
      {.usage = "list",
       .summary = "List all roles",
       .run = [&session](const cli::Arguments& arguments) { show_roles(session, arguments); }},
      {.usage = "grant-permission [options] <role name> <permission type> <key> [endkey]",
       .summary = "Grant a role read, write or readwrite access to a key or range",
       .flags = range,
       .run = [&session, options](const cli::Arguments& arguments) { grant_permission(session, *options, arguments); },
       .complete = complete_role(session)},
      {.usage = "revoke-permission <role name> <key> [endkey]",
       .summary = "Revoke a permission from a role",
       .flags = range,
       .run = [&session, options](const cli::Arguments& arguments) { revoke_permission(session, *options, arguments); },
       .complete = complete_role(session)},
  };
  return command;
}

}  // namespace holdfast::ctl
