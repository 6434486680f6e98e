/** Reads a hosted server's tools, and gives each a message type. */

import { hash } from 'node:crypto'
import { ProtocolErrorCode, type Tool } from '@modelcontextprotocol/client'
import { MAX_CONTRACT_BYTES } from '../../../../protocols/discovery/constants.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import { FORWARDED_METHODS } from '../conventions.ts'
import { compileProblemOf, withObjectProperties } from '../output-schemas.ts'
import { type Page, readList, START } from './list-pages.ts'
import { repairTool } from './list-repair.ts'
import type { Upstream } from './upstream.ts'

/** Their summaries must fit in one discovery answer. */
const MAX_TOOLS = 20_000
const MAX_TOOL_BYTES = 4 * MAX_CONTRACT_BYTES
const MAX_LIST_BYTES = 256 * 2 ** 20
const TOOLS_PER_ITERATION = 50
const TYPE = /^[^\p{Cc}\p{Cs}]{1,255}$/u

/** Returns the tools by message type. `timeout` is for one page. `report` hears of each tool that is changed or left out. */
export async function readTools(
  upstream: Upstream,
  timeout: number,
  report: (problem: string) => void
): Promise<Map<string, Tool>> {
  const tools = new Map<string, Tool>()
  if (upstream.client.getServerCapabilities()?.tools === undefined) return tools
  const isLegacy = !upstream.isModern
  const fetchPage = (cursor: string | undefined): Promise<Page> =>
    upstream.listPage('tools/list', { cursor }, { timeout }).catch((error: unknown) => {
      if (cursor !== undefined || propertyOf(error, 'code') !== ProtocolErrorCode.MethodNotFound) throw error
      report('The server advertises tools but does not implement tools/list, so it is hosted without tools.')
      return { items: [], nextCursor: undefined }
    })
  let total = 0
  for await (const { item, position } of readList('tools/list', fetchPage, START, report)) {
    if (item === undefined) continue
    if (position.offset % TOOLS_PER_ITERATION === 0) await new Promise(setImmediate)
    const subject = `Tool ${JSON.stringify(String(propertyOf(item, 'name')).slice(0, 100))}`
    const { entry: tool, changes } = repairTool(item)
    const bytes = tool === undefined ? 0 : Buffer.byteLength(JSON.stringify(tool))
    total += bytes
    if (tool === undefined) report(`${subject} is left out: ${changes.join('; ')}.`)
    else if (tools.has(typeOf(tool.name))) report(`${subject} is listed twice. The first definition is used.`)
    else if (bytes > MAX_TOOL_BYTES) report(`${subject} is left out: it exceeds ${MAX_TOOL_BYTES} bytes.`)
    else if (tools.size === MAX_TOOLS || total > MAX_LIST_BYTES) {
      report(`${subject} and all later tools are left out: the limits are ${MAX_TOOLS} tools and 256 MiB.`)
      break
    } else {
      const type = typeOf(tool.name)
      const all = [...changes, ...repairOutput(tool, isLegacy)]
      if (type !== tool.name) all.push(`its message type is "${type}"`)
      if (all.length > 0) report(`${subject} is changed: ${all.join('; ')}.`)
      tools.set(type, tool)
    }
  }
  return tools
}

/** A name that cannot be a message type, or that is the type of a forwarded method, gets a stable substitute. */
function typeOf(name: string): string {
  if (TYPE.test(name) && name !== '*' && !Object.hasOwn(FORWARDED_METHODS, name)) return name
  const suffix = hash('sha256', JSON.stringify(name)).slice(0, 8)
  return `${name.slice(0, 64).replace(/[^\w-]/g, '_')}_${suffix}`
}

/** A 2025 server's structured results are always objects, so its schema describes one even if it does not say so. */
function repairOutput(tool: Tool, isLegacy: boolean): string[] {
  const given = tool.outputSchema
  if (given === undefined) return []
  const schema = withObjectProperties(isLegacy && given.type === undefined ? { ...given, type: 'object' } : given)
  const problem = isLegacy && schema.type !== 'object' ? 'it does not describe an object' : compileProblemOf(schema)
  if (problem !== undefined) {
    delete tool.outputSchema
    return [`its output schema is omitted, because clients cannot use it (${problem})`]
  }
  tool.outputSchema = schema
  return JSON.stringify(schema) === JSON.stringify(given)
    ? []
    : ['its output schema is rewritten in an equivalent form']
}
