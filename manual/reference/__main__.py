"""Write the generated pages, and delete those whose subject has been removed."""

from manual.reference import generate, generated_files

if __name__ == "__main__":
    pages = generate()
    for path, text in pages.items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")
    for path in generated_files() - pages.keys():
        path.unlink()
