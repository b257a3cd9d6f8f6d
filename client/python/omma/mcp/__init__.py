"""An MCP server, with which an assistant searches collections and sees thumbnails: `python -m omma.mcp --help`."""
