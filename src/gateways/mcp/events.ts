/** A change in the state of a hosted MCP server, or a line that it wrote to standard error. */
export type McpEvent =
  | { kind: 'mcp-server-up'; agent: string; tools: number }
  | { kind: 'mcp-server-down'; agent: string; message: string; retryIn: number }
  | { kind: 'mcp-list-problem'; agent: string; message: string }
  | { kind: 'mcp-server-output'; agent: string; message: string }
