# Zensical's settings. site.py adds the name and the navigation.
docs_dir: sources
site_dir: site
extra_css: [site.css]
theme:
  font: false  # the site loads nothing from other hosts
  features: [content.code.copy, navigation.footer, navigation.indexes, navigation.path, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: lucide/sun, name: Switch to dark mode}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: lucide/moon, name: Switch to light mode}}
# Only syntax that GitHub displays too.
markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true}
