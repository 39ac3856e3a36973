// library_versions_text() lists the linked libraries for `--libraries`: a heading, and then one line for each library with the
// name and version of its Debian source package. Debian backports fixes, so a library's own version says too little.
#pragma once

namespace holdfast::config {

const char* library_versions_text();

}  // namespace holdfast::config
