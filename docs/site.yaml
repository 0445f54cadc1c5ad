# Zensical's settings for `make docs`, which adds the folders and derives the navigation from docs/README.md.
site_name: Quorate
site_description: A Kafka-compatible message broker and its Kubernetes operator
theme:
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
    - toc.integrate
validation:
  invalid_links: true
  invalid_link_anchors: true
# Only what GitHub also renders, so that a page looks the same in both places.
markdown_extensions:
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - {name: mermaid, class: mermaid, format: pymdownx.superfences.fence_code_format}
