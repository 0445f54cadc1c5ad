"""The routes that explain consumer groups and list open transactions."""
