"""The steps that ``antctl migrate`` runs on a Node. All functions block, and all can be repeated."""
