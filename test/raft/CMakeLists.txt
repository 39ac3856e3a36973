holdfast_test(raft_transcript_test SOURCES transcript_test.cc DEPENDS raft_transcript)
holdfast_test(raft_test
  SOURCES codec_test.cc confchange_test.cc election_test.cc invariants_test.cc log_test.cc membership_test.cc
          progress_test.cc quorum_test.cc random_cluster_test.cc raw_node_test.cc reads_test.cc replication_test.cc
  DEPENDS raft)

holdfast_python_test(raft_transcript_cli_test raft_transcript_cli_test.py NEEDS raft-transcript PARTS core)
holdfast_python_test(random_transcripts_test random_transcripts_test.py NEEDS raft-transcript PARTS core)
