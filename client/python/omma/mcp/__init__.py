"""An MCP server that lets an AI assistant search collections and view thumbnails: see `python -m omma.mcp --help`."""
