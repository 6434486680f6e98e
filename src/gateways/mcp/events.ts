/** A change in the state of a hosted MCP server, or a line that it wrote to standard error. */
export type McpEvent =
  | { kind: 'mcp-server-up'; agent: string; tools: number }
  | { kind: 'mcp-server-down'; agent: string; message: string; retryIn: number }
  | { kind: 'mcp-list-problem'; agent: string; message: string }
  | { kind: 'mcp-relay-problem'; agent: string; message: string }
  | { kind: 'mcp-session-shared'; agent: string; callers: string[]; message: string }
  | { kind: 'mcp-session-ended'; agent: string; caller: string; reason: 'idle' | 'evicted' | 'lost' | 'closed' }
  | { kind: 'mcp-server-output'; agent: string; message: string }
