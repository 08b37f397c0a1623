# The manual as a site: scripts/docs builds it into build/site.
site_name: Duramen
site_dir: build/site
use_directory_urls: false
strict: true
# Debian 12's own themes refer to scripts that they lack, and to a CDN.
theme:
  name: null
  custom_dir: scripts/site
  include_search_page: true
  search_index_only: true
hooks: [scripts/site/hooks.py]
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md]
markdown_extensions: [sane_lists]

# A pattern stands for the pages that match it and are not named elsewhere.
nav:
  - Home: index.md
  - Start:
      - TUTORIAL.md
      - FROM-REDIS.md
      - LIBRARIES.md
      - CLIENT.md
      - DASHBOARD.md
  - Reference:
      - reference/commands.md
      - Commands by group: [reference/*.md]
      - COMMANDS.md
      - reference/settings.md
      - reference/cli.md
      - JSON.md
      - HTTP.md
      - METRICS.md
      - LIMITS.md
  - Features:
      - MODES.md
      - DOCUMENTS.md
      - SEARCH.md
      - SCRIPTS.md
      - JOBS.md
      - PUBSUB.md
      - WATCH.md
      - OWNERSHIP.md
      - QUOTAS.md
      - "*.md"
  - Operations:
      - operations/setup.md
      - operations/sizing.md
      - operations/cluster.md
      - operations/containers.md
      - operations/status.md
      - operations/monitoring.md
      - operations/backup.md
      - operations/trouble.md
      - operations/*.md
  - Security:
      - SECURITY.md
      - USERS.md
      - operations/tls.md
      - operations/audit.md
  - Guarantees and speed:
      - RELIABILITY.md
      - BENCH.md
      - SCALE.md
  - Development:
      - ARCHITECTURE.md
      - DRIVER.md
      - CONTRIBUTING.md
      - STYLE.md
      - TESTING.md
      - ADDING-A-COMMAND.md
      - ADDING-A-TYPE.md
      - Formats: [formats/README.md, formats/*.md]
      - Decisions: [decisions/README.md, decisions/*.md]
      - CHANGELOG.md
