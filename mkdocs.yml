# The documentation site: `make docs`. HACKING.md says how to add a page.
site_name: Holdfast
site_dir: build/site
use_directory_urls: false  # so that it can be read without a web server; only the search needs one
strict: true
theme:
  name: readthedocs
  highlightjs: false  # it would be loaded from another site
extra_css: [site.css]
hooks: [tools/mkdocs_hooks.py]
nav:
  - Overview: index.md
  - Getting started:
      - first-steps.md
      - install.md
      - hosts.md
      - cluster.md
      - systemd.md
      - tls.md
      - helm.md
  - Coming from etcd:
      - from-etcd.md
      - from-bitnami.md
      - kubeadm.md
      - differences.md
  - Operation:
      - monitoring.md
      - auto.md
      - replace-member.md
      - backup.md
      - continuous-backup.md
      - object-stores.md
      - undo.md
      - quotas.md
      - lost-majority.md
      - corruption.md
      - volumes.md
      - guarantees.md
      - tuning.md
      - security.md
      - proxy.md
      - tracing.md
  - Reference:
      - access.md
      - flags.md
      - holdfastctl.md
      - holdfastutl.md
      - alarms.md
      - metrics.md
      - client.md
      - benchmarks.md
      - conformance.md
