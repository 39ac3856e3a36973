# The documentation site: `make docs`. HACKING.md says how to add a page.
site_name: Holdfast
site_dir: build/site
use_directory_urls: false  # so that it can be read without a web server; search and copy buttons need one
strict: true
theme:
  name: material
  logo: repository/apps/console/page/icon.svg
  favicon: repository/apps/console/page/icon.svg
  font: false  # fonts would be loaded from another site
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
  features: [content.code.copy, navigation.footer]
plugins:
  - search: {separator: '[\s\-,:()\[\]="/]+'}  # by default, Material doesn't find a word in parentheses
markdown_extensions:
  - admonition
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true, toc_depth: 3}
extra: {homepage: index.html}
extra_css: [site.css]
hooks: [tools/mkdocs_hooks.py]
nav:
  - Introduction:
      - Overview: index.md
      - why.md
      - differences.md
      - status.md
  - Get started:
      - install.md
      - first-steps.md
      - connect.md
  - Concepts:
      - architecture.md
      - revisions.md
      - guarantees.md
      - failover.md
      - auto.md
      - glossary.md
  - Deploy:
      - checklist.md
      - hardware.md
      - hosts.md
      - cluster.md
      - systemd.md
      - helm.md
  - Migrate:
      - from-etcd.md
      - kubeadm.md
      - from-bitnami.md
  - Operate:
      - monitoring.md
      - diagnostics.md
      - console.md
      - replace-member.md
      - scale.md
      - upgrade.md
      - quotas.md
      - quotas-kubernetes.md
      - tuning.md
      - proxy.md
      - tracing.md
  - Back up:
      - backup-methods.md
      - backup.md
      - continuous-backup.md
      - backup-maintenance.md
      - object-stores.md
      - undo.md
      - undo-kubernetes.md
  - Secure:
      - tls.md
      - certificates.md
      - users.md
      - audit.md
      - security.md
  - Troubleshoot:
      - troubleshooting.md
      - runbooks.md
      - alarms.md
      - lost-majority.md
      - corruption.md
      - volumes.md
  - Reference:
      - flags.md
      - holdfastctl.md
      - holdfastutl.md
      - metrics.md
      - api.md
      - access.md
      - client.md
  - Evidence:
      - benchmarks.md
      - conformance.md
  - Release notes: "repository/CHANGELOG.md"  # see the hooks
