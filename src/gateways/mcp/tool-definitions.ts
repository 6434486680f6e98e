/** Turns agent descriptions into MCP tool definitions. */

import { createHash } from 'node:crypto'
import { isSpecType, type Tool } from '@modelcontextprotocol/server'
import type { AgentDescription, OperationDescription } from '../../contracts/types.ts'
import { DEFAULT_TYPE } from '../../messaging/templates.ts'
import { isJsonObject } from '../json-values.ts'
import { REVISION_METADATA, TOOL_METADATA } from './conventions.ts'

/** MCP allows dots and 128 characters, but the common model APIs reject both. */
const MAX_NAME_LENGTH = 64
const UNSAFE_CHARACTERS = /[^\w-]/g

type Schema = Readonly<Record<string, unknown>>

export interface MeshTool {
  readonly definition: Tool
  readonly agent: string
  readonly type: string
  readonly kind: OperationDescription['kind'] | 'hosted'
  /** MCP arguments are always an object, so other input is passed in the argument `input`. */
  readonly wrapsInput: boolean
}

/** Leaves out definitions that MCP does not allow, because a client would reject the whole list. */
export function toolsOf(agents: readonly AgentDescription[]): Map<string, MeshTool> {
  const tools = agents
    .flatMap((agent) =>
      agent.operations
        .filter(({ metadata }) => metadata?.[REVISION_METADATA] === undefined)
        .map((operation) => toolOf(agent, operation))
    )
    .filter(({ definition }) => isSpecType.Tool(definition))
  for (const [name, group] of Map.groupBy(tools, ({ definition }) => definition.name)) {
    if (group.length === 1 && name.length <= MAX_NAME_LENGTH) continue
    for (const tool of group) tool.definition.name = uniqueName(tool)
  }
  return new Map(tools.map((tool) => [tool.definition.name, tool]))
}

function toolOf(agent: AgentDescription, operation: OperationDescription): MeshTool {
  const { kind, input = { type: 'object' }, output, metadata } = operation
  const type = operation.type === '*' ? DEFAULT_TYPE : operation.type
  const hosted = metadata?.[TOOL_METADATA]
  const wrapsInput = input.type !== 'object'
  const definition = {
    ...(output !== undefined && { outputSchema: kind === 'stream' ? listOf(output) : output }),
    ...(isJsonObject(hosted) && hosted),
    name: `${agent.name}_${type === DEFAULT_TYPE ? kind : type}`.replace(UNSAFE_CHARACTERS, '_'),
    description: operation.description ?? agent.description ?? `Calls "${type}" on the agent "${agent.name}".`,
    inputSchema: withoutHeaderHints(wrapsInput ? argumentsOf(input) : input)
  } as Tool
  return { definition, agent: agent.name, type, kind: isJsonObject(hosted) ? 'hosted' : kind, wrapsInput }
}

function uniqueName({ definition, agent, type, kind }: MeshTool): string {
  const hash = createHash('sha256').update(`${agent}\n${type}\n${kind}`).digest('hex').slice(0, 8)
  return `${definition.name.slice(0, MAX_NAME_LENGTH - hash.length - 1)}_${hash}`
}

/**
 * `x-mcp-header` would oblige this server to check headers. The hosting node sets them for a server that needs them.
 */
function withoutHeaderHints(schema: Schema): Schema {
  return JSON.parse(JSON.stringify(schema, (key, value: unknown) => (key === 'x-mcp-header' ? undefined : value)))
}

function argumentsOf(input: Schema): Schema {
  return { type: 'object', properties: { input: movedTo('#/properties/input', input) }, required: ['input'] }
}

function listOf(item: Schema): Schema {
  return { type: 'array', items: movedTo('#/items', item) }
}

/** Adjusts a schema's local references for its position inside another schema. */
function movedTo(pointer: string, { $schema: _dialect, $id: _id, ...schema }: Schema): Schema {
  return JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === '$ref' && typeof value === 'string' ? value.replace(/^#(?=\/|$)/, pointer) : value
  )
}
