// Reads a key over TLS, with a client certificate.
#include <holdfast/client.h>

#include "example.h"

using namespace holdfast;

int main(int count, char** arguments) {
  check_usage(count, 5, "tls ENDPOINT CA CERTIFICATE PRIVATE_KEY KEY");
  const client::TlsOptions tls{.ca_file = arguments[2], .certificate_file = arguments[3], .key_file = arguments[4]};
  client::Client client({.endpoints = {arguments[1]}, .tls = tls});
  std::cout << check(client.get(arguments[5])).count() << " found\n";
}
