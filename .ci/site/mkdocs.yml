# The configuration of Zensical. The script run appends the navigation.
site_name: kleeblatt
docs_dir: manual
use_directory_urls: false
# The manual links to files in these directories, and names with a leading dot are excluded by default.
exclude_docs: |
  !.ci
  !.github
theme:
  custom_dir: theme
  font: false # web fonts would come from another host
  features: [content.code.copy, navigation.footer]
extra_css: [manual.css]
markdown_extensions:
  - github_markdown:GitHubMarkdown
  - toc:
      permalink: true
      slugify: {object: pymdownx.slugs.slugify, kwds: {case: lower}} # the same anchors as on GitHub
