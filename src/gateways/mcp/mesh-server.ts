/** The MCP server that presents the mesh to one caller, on any transport. */

import {
  type CallToolResult,
  ProtocolError,
  ProtocolErrorCode,
  Server,
  type ServerContext
} from '@modelcontextprotocol/server'
import type { Catalog } from './catalog.ts'
import { IMPLEMENTATION } from './conventions.ts'
import { HostedContent } from './hosted-content.ts'
import { HostedLists } from './hosted-lists.ts'
import { TASK_CAPABILITIES } from './tasks/caller-tasks.ts'
import { ToolCall, type ToolCallSettings } from './tool-call.ts'

/** Fixed, because a server with resources or prompts may join the mesh after the client has connected. */
const capabilities = {
  tools: { listChanged: true },
  resources: { listChanged: true },
  prompts: { listChanged: true },
  completions: {},
  ...TASK_CAPABILITIES
}

export function createMeshServer(catalog: Catalog, settings: ToolCallSettings): Server {
  const server = new Server(IMPLEMENTATION, { capabilities })
  server.setRequestHandler('tools/list', ({ params }) => catalog.listTools(params?.cursor))
  server.setRequestHandler('tools/call', async ({ params }, context) => {
    const tool = await catalog.tool(params.name)
    if (tool === undefined) {
      const message = `Unknown tool "${params.name}". Its agent may be down, not exposed, or closed to this caller.`
      throw new ProtocolError(ProtocolErrorCode.InvalidParams, message)
    }
    const task = settings.tasks?.call(tool, params, context)
    if (task !== undefined) return task as Promise<CallToolResult>
    const result = await new ToolCall(catalog.agent(), tool, context, settings).run(params.arguments ?? {})
    return server.projectCallToolResult(result, tool.definition.outputSchema)
  })
  const lists = (context: ServerContext): HostedLists => new HostedLists(catalog, context)
  const content = (context: ServerContext): HostedContent => new HostedContent(catalog, context)
  server.setRequestHandler('resources/list', ({ params }, context) => lists(context).listResources(params?.cursor))
  server.setRequestHandler('resources/templates/list', ({ params }, context) =>
    lists(context).listTemplates(params?.cursor)
  )
  server.setRequestHandler('resources/read', ({ params }, context) => content(context).readResource(params.uri))
  server.setRequestHandler('prompts/list', ({ params }, context) => lists(context).listPrompts(params?.cursor))
  server.setRequestHandler('prompts/get', ({ params }, context) => content(context).getPrompt(params))
  server.setRequestHandler('completion/complete', ({ params }, context) => content(context).complete(params))
  settings.tasks?.install(server)
  return server
}

/** A server for a long-lived connection, which also sends list-changed notifications until it is closed. */
export function createNotifyingServer(catalog: Catalog, settings: ToolCallSettings, session?: string): Server {
  const server = createMeshServer(catalog, settings)
  const stopTaskReports = settings.tasks?.listen(server, session)
  const stopListReports = catalog.onChange((list) => {
    server.notification({ method: `notifications/${list}/list_changed` }).catch(() => {})
  })
  server.onclose = () => {
    stopListReports()
    stopTaskReports?.()
  }
  return server
}

/** The JSON-RPC response to text that is not JSON. */
export function parseErrorOf(error: unknown): object {
  return { jsonrpc: '2.0', id: null, error: { code: ProtocolErrorCode.ParseError, message: (error as Error).message } }
}
