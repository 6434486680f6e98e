/** How a hosted MCP server appears on the mesh. The hosting and serving sides may run on different nodes. */

import * as v from 'valibot'
import { RELEASE } from '../../../protocols/level.ts'
import type { AgentDescription, OperationDescription } from '../../contracts/types.ts'

export const IMPLEMENTATION = { name: 'phoenix-mesh', version: RELEASE }

/** The MCP methods that become request types of the same name, with the capability that each needs. */
export const FORWARDED_METHODS = {
  'resources/list': 'resources',
  'resources/templates/list': 'resources',
  'resources/read': 'resources',
  'resources/subscribe': 'resources',
  'prompts/list': 'prompts',
  'prompts/get': 'prompts',
  'completion/complete': 'completions',
  'logging/setLevel': 'logging'
} as const

/** The reply to these is a stream of notifications, which stays open until the caller ends it. */
export const LISTENING_METHODS: readonly string[] = ['resources/subscribe', 'logging/setLevel']

export type ForwardedMethod = keyof typeof FORWARDED_METHODS

/** For each list: the field of its result, the field that identifies an entry, and the entry's type in the SDK. */
export const LIST_FIELDS = {
  'tools/list': { field: 'tools', key: 'name', type: 'Tool' },
  'resources/list': { field: 'resources', key: 'uri', type: 'Resource' },
  'resources/templates/list': { field: 'resourceTemplates', key: 'uriTemplate', type: 'ResourceTemplate' },
  'prompts/list': { field: 'prompts', key: 'name', type: 'Prompt' }
} as const

export const RESOURCE_LISTS = ['resources/list', 'resources/templates/list'] as const

export type ListMethod = keyof typeof LIST_FIELDS

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0))

/** An entry of a server's list: the cursor of its page, its index in that page, and its index in the list. */
export const POSITION = v.object({ cursor: v.optional(v.string()), skip: count, offset: count })

export type ListPosition = v.InferOutput<typeof POSITION>

/** The message extension that asks for a part of a list. It holds the part's size in bytes, and the data its `from`. */
export const PAGE_EXTENSION = 'mcppage'

export const LISTS = ['tools', 'resources', 'prompts'] as const

export type ListName = (typeof LISTS)[number]

/** The tag of a hosted server whose callers must stay with one host. */
export const PER_CALLER_TAG = 'mcp-per-caller'
/** The further tag of a server that has a session for each client of a caller. */
export const PER_CLIENT_TAG = 'mcp-per-client'
/** The message extension that tells apart the clients of one caller. A relayed call names its client in its frame. */
export const CLIENT_EXTENSION = 'mcpclient'
export const MAX_CLIENT_ID = 512
/** Operation metadata that marks a hosted tool. It holds the rest of the MCP definition, such as `annotations`. */
export const TOOL_METADATA = 'mcpTool'
/** Operation metadata that marks a forwarded method. It counts the changes of the server's list. */
export const REVISION_METADATA = 'mcpRevision'
/** Metadata of `resources/read` on a server with pages: the digests of all its tool names, whatever the caller may call. */
export const APP_METADATA = 'mcpApp'

export function clientExtension(client: string | undefined): Record<string, string> {
  return client ? { [CLIENT_EXTENSION]: client } : {}
}

export function metadataOf(
  { operations }: AgentDescription,
  method: ForwardedMethod
): OperationDescription['metadata'] {
  return operations.find(({ type }) => type === method)?.metadata
}
