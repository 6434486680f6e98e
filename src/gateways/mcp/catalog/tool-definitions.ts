/** Turns agent descriptions into MCP tool definitions. */

import { hash } from 'node:crypto'
import { isSpecType, type Tool } from '@modelcontextprotocol/server'
import type { AgentDescription, OperationDescription } from '../../../contracts/types.ts'
import { DEFAULT_TYPE } from '../../../messaging/options/templates.ts'
import { isJsonObject } from '../../json-values.ts'
import { isIdempotent } from '../../tasks/deployment.ts'
import { REVISION_METADATA, TOOL_METADATA } from '../conventions.ts'
import { compileProblemOf, withObjectProperties } from '../output-schemas.ts'
import { withValidHeaderParams } from './param-headers.ts'
import { type ArgumentForm, inputOf, outputOf } from './tool-schemas.ts'

/** MCP allows dots and 128 characters, but the common model APIs reject both. */
const MAX_NAME_LENGTH = 64
const UNSAFE_CHARACTERS = /[^\w-]/g
const SUFFIX_LENGTH = 8

export interface MeshTool extends ArgumentForm {
  readonly definition: Tool
  readonly agent: string
  readonly type: string
  readonly kind: OperationDescription['kind'] | 'hosted'
  readonly idempotent: boolean
  /** Present if the definition is only a summary. See `withDetails`. */
  readonly digest?: string | undefined
  /** The name that a hosted tool has on its server. */
  readonly ownName: string
  /** This entry offers a tool to its server's pages under `ownName`. */
  readonly isAlias?: boolean
}

/** Discovery returns the same operation objects until their host changes. */
const converted = new WeakMap<OperationDescription, MeshTool>()

/** Leaves out definitions that MCP does not allow, because a client would reject the whole list. */
export function toolsOf(agents: readonly AgentDescription[]): Map<string, MeshTool> {
  const tools = agents.flatMap((agent) => agent.operations.flatMap((operation) => validToolOf(agent, operation) ?? []))
  const groups = Map.groupBy(tools, ({ definition }) => definition.name)
  const named = tools.map((tool) => {
    const { name } = tool.definition
    return groups.get(name)!.length === 1 && name.length <= MAX_NAME_LENGTH ? tool : renamed(tool, uniqueName(tool))
  })
  return new Map(named.map((tool) => [tool.definition.name, tool]))
}

/** Replaces summaries with the whole definitions in `agents`. A tool that `agents` does not describe stays as it is. */
export function withDetails(tools: readonly MeshTool[], agents: readonly AgentDescription[]): MeshTool[] {
  const described = new Map(
    agents.map((agent) => [agent.name, { agent, byType: new Map(agent.operations.map((each) => [each.type, each])) }])
  )
  return tools.map((tool) => {
    const found = tool.digest === undefined ? undefined : described.get(tool.agent)
    const operation = found?.byType.get(tool.type)
    const whole = operation && validToolOf(found!.agent, operation)
    return whole === undefined ? tool : renamed({ ...tool, ...whole }, tool.definition.name)
  })
}

/** Whether the agent's tools have names of this form. */
export function mayBeToolOf(agent: string, tool: string): boolean {
  const prefix = `${agent}_`.replace(UNSAFE_CHARACTERS, '_')
  return tool.startsWith(prefix.slice(0, MAX_NAME_LENGTH - SUFFIX_LENGTH - 1))
}

export function renamed(tool: MeshTool, name: string): MeshTool {
  return { ...tool, definition: { ...tool.definition, name } }
}

function validToolOf(agent: AgentDescription, operation: OperationDescription): MeshTool | undefined {
  if (operation.metadata?.[REVISION_METADATA] !== undefined) return undefined
  // Servers with an identical tool share its operation.
  if (converted.get(operation)?.agent === agent.name) return converted.get(operation)
  const tool = toolOf(agent, operation)
  const { definition } = tool
  definition.inputSchema = withObjectProperties(definition.inputSchema) as Tool['inputSchema']
  if (isJsonObject(definition.outputSchema)) {
    definition.outputSchema = withObjectProperties(definition.outputSchema)
    if (compileProblemOf(definition.outputSchema) !== undefined) delete definition.outputSchema
  }
  if (!isSpecType.Tool(definition)) return undefined
  converted.set(operation, tool)
  return tool
}

function toolOf(agent: AgentDescription, operation: OperationDescription): MeshTool {
  const { kind, metadata } = operation
  const type = operation.type === '*' ? DEFAULT_TYPE : operation.type
  const hosted = metadata?.[TOOL_METADATA]
  const ownName = isJsonObject(hosted) && typeof hosted.name === 'string' ? hosted.name : type
  const description = isJsonObject(hosted)
    ? operation.description
    : (operation.description ?? agent.description ?? `Calls "${type}" on the agent "${agent.name}".`)
  const { schema, ...form } = inputOf(operation)
  const outputSchema = outputOf(operation)
  const definition = {
    ...(outputSchema !== undefined && { outputSchema }),
    ...(isJsonObject(hosted) ? hosted : kind !== 'message' && { execution: { taskSupport: 'optional' } }),
    name: `${agent.name}_${type === DEFAULT_TYPE ? kind : ownName}`.replace(UNSAFE_CHARACTERS, '_'),
    ...(description !== undefined && { description }),
    inputSchema: withValidHeaderParams(schema)
  } as Tool
  return {
    definition,
    agent: agent.name,
    type,
    ownName,
    kind: isJsonObject(hosted) ? 'hosted' : kind,
    idempotent: isIdempotent(operation),
    ...form,
    digest: operation.digest
  }
}

function uniqueName({ definition, agent, type, kind }: MeshTool): string {
  const suffix = hash('sha256', `${agent}\n${type}\n${kind}`).slice(0, SUFFIX_LENGTH)
  return `${definition.name.slice(0, MAX_NAME_LENGTH - suffix.length - 1)}_${suffix}`
}
