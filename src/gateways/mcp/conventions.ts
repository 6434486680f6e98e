/** How a hosted MCP server appears on the mesh. The hosting and serving sides may run on different nodes. */

import { createRequire } from 'node:module'
import type { Progress } from '@modelcontextprotocol/server'

const { version } = createRequire(import.meta.url)('phoenix-mesh/package.json') as { version: string }

export const IMPLEMENTATION = { name: 'phoenix-mesh', version }

/** The MCP methods that become request types of the same name, with the capability that each needs. */
export const FORWARDED_METHODS = {
  'resources/list': 'resources',
  'resources/templates/list': 'resources',
  'resources/read': 'resources',
  'prompts/list': 'prompts',
  'prompts/get': 'prompts',
  'completion/complete': 'completions'
} as const

export type ForwardedMethod = keyof typeof FORWARDED_METHODS

export const LISTS = ['tools', 'resources', 'prompts'] as const

export type ListName = (typeof LISTS)[number]

/** Operation metadata that marks a hosted tool. It holds the rest of the MCP definition, such as `annotations`. */
export const TOOL_METADATA = 'mcpTool'
/** Operation metadata that marks a forwarded method. It counts the changes of the server's list. */
export const REVISION_METADATA = 'mcpRevision'
/** The message extension that asks a hosted tool to reply with a stream of `ToolPart`. */
export const PROGRESS_EXTENSION = 'mcpprogress'

export type ToolPart = { progress: Progress } | { result: unknown }
