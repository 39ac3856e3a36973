// Compiles the non-inline part of fmt 9.1 or 10.1, because Debian 12 has no static library of it. In header-only mode,
// every object file would contain its own copy of the formatter.
#include "fmt/format.h"

// Weak symbols let users of the client library link their own copy of fmt.
#undef FMT_FUNC
#define FMT_FUNC __attribute__((weak))
#include "fmt/format-inl.h"

namespace fmt::detail {

template dragonbox::decimal_fp<float> dragonbox::to_decimal(float) noexcept;
template dragonbox::decimal_fp<double> dragonbox::to_decimal(double) noexcept;
template locale_ref::locale_ref(const std::locale&);
template std::locale locale_ref::get<std::locale>() const;
template thousands_sep_result<char> thousands_sep_impl(locale_ref);
template char decimal_point_impl(locale_ref);
template void vformat_to(buffer<char>&, string_view, format_args, locale_ref);
template appender write_escaped_string(appender, string_view);

}  // namespace fmt::detail
