# The site of the manual, for `make docs`. hooks.py takes the navigation from docs/README.md.
site_name: holdfast
docs_dir: ../../docs
site_dir: ../../target/site
hooks: [hooks.py]
# hooks.py makes a page of each of these files that the manual links to.
exclude_docs: |
  /deploy/
  /examples/

theme:
  name: material
  font: false # would be loaded from the internet
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey }
  features: [content.code.copy, navigation.footer, search.highlight]

plugins: [search, offline]
extra:
  polyfills: [assets/iframe-worker.js]

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: /repository/
