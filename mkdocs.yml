# The manual as a site: scripts/docs builds it into build/site.
site_name: Duramen
site_dir: build/site
use_directory_urls: false
strict: true
theme:
  name: readthedocs
  highlightjs: false # the theme would load it from a CDN
  navigation_depth: 2
  prev_next_buttons_location: none
hooks: [scripts/mkdocs_hooks.py]
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md]
extra_css: [site/site.css]
extra_javascript: [site/search.js]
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
