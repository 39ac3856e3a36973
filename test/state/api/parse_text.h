// Creates requests from protobuf's text format.
#pragma once

#include <string>

#include "google/protobuf/text_format.h"
#include "gtest/gtest.h"
#include "raft_internal.pb.h"

namespace holdfast::api {

inline etcdserverpb::InternalRaftRequest parse_text(const std::string& text) {
  etcdserverpb::InternalRaftRequest request;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request)) << text;
  return request;
}

}  // namespace holdfast::api
