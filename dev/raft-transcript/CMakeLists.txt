# The transcript runner is a library, because the tests of raft use it too.
holdfast_library(raft_transcript
  SOURCES interaction.cc interaction_kind.cc panic.cc quorum_kind.cc script.cc transcript.cc
  DEPENDS raft)
set_source_files_properties(panic.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
holdfast_app(raft-transcript SOURCES main.cc DEPENDS raft_transcript)
