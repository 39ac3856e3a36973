#include "apps/offline/console.h"

#include <poll.h>

#include <cstdio>
#include <utility>

#include "base/advice.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/quoting.h"
#include "cli/command_tree.h"
#include "cli/table.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::utl {

Format output_format(std::string_view name) {
  if (name == "simple") return Format::simple;
  if (name == "fields") return Format::fields;
  if (name == "json") return Format::json;
  if (name == "table") return Format::table;
  throw cli::Exit{cli::kExitBadFeature,
                  name == "protobuf" ? "protobuf not supported as output format" : "unsupported output format", ""};
}

const std::string& only_file(const std::vector<std::string>& arguments, std::string_view command) {
  if (arguments.size() != 1) expect(invalid_argument(fmt::format("{} requires exactly one argument", command)));
  return arguments[0];
}

Value number(std::string name, std::string json_name, std::string field_name, int64_t value) {
  const std::string text = fmt::format("{}", value);
  return {std::move(name), std::move(json_name), std::move(field_name), text, text};
}

std::string render(Format format, const std::vector<Value>& values) {
  if (format == Format::table) {
    cli::Rows rows(1);
    std::vector<std::string> names;
    for (const Value& value : values) {
      names.push_back(value.name);
      rows[0].push_back(escape_controls(value.readable));
    }
    return cli::table(names, rows);
  }
  std::string lines;
  std::vector<std::string> parts;
  for (const Value& value : values) {
    if (format == Format::fields) {
      lines += fmt::format("\"{}\" : {}\n", value.field_name, escape_controls(value.exact));
    } else if (format == Format::simple) {
      parts.push_back(escape_controls(value.readable));
    } else {
      parts.push_back(fmt::format("\"{}\":{}", value.json_name, value.is_text ? json_quote(value.exact) : value.exact));
    }
  }
  if (format == Format::fields) return lines;
  if (format == Format::simple) return fmt::format("{}\n", fmt::join(parts, ", "));
  return fmt::format("{{{}}}\n", fmt::join(parts, ","));
}

void expect(const absl::Status& status) {
  if (status.ok()) return;
  const int code = absl::IsInvalidArgument(status) ? cli::kExitBadArguments : cli::kExitError;
  throw cli::Exit{code, std::string(message(status)), advice_in(status)};
}

void Warnings::write(LogLevel, std::string_view text, const std::vector<LogField>& fields, const char*, int) {
  std::string line(text);
  for (const LogField& field : fields) line += fmt::format(" {}={}", field.name, field.json);
  fmt::print(stderr, "{}\n", escape_controls(line, "\n"));
}

void StandardDialog::print(std::string_view text) { fmt::print("{}", escape_controls(text, kLayoutControls)); }

void StandardDialog::note(std::string_view text) { fmt::print(stderr, "{}", escape_controls(text, kLayoutControls)); }

absl::Status StandardDialog::confirm(std::string_view question) {
  try {
    cli::confirm(question);
    return absl::OkStatus();
  } catch (const cli::Exit& refusal) {
    return with_advice(absl::CancelledError(refusal.error), refusal.advice);
  }
}

void StandardDialog::pause(env::Duration duration) {
  poll(nullptr, 0, static_cast<int>(duration / std::chrono::milliseconds(1)));
}

}  // namespace holdfast::utl
