/** Loads the module given to `phoenix start --agents` and registers its agents. */

import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import type { AgentHandlers } from '../agent/types.ts'
import type { Node } from '../node/node.ts'

export interface ModuleAgents {
  /** Names of the exported agents. */
  names: string[]
  /** Settles when the default export returns or throws, which may be never. */
  running: Promise<void>
}

/**
 * Each named export is an agent, in the form that `node.agent` takes. The default export is either an object of further
 * agents, as in CommonJS, or a function that receives the node and may run until the node stops. Contracts may
 * be exported for their callers, and are skipped.
 *
 * Throws `ERR_CONFIG` if the module cannot be imported or an export is not an agent.
 */
export async function registerAgents(node: Node, path: string): Promise<ModuleAgents> {
  // Imported here, so that short commands do not load it.
  const { isAgentContract, isTopicContract } = await import('../contracts/define.ts')
  const { default: main, 'module.exports': _, ...named } = await load(path)
  if (main !== undefined && typeof main !== 'function' && !isObject(main)) {
    throw refusal(path, 'its default export must be a function (node) => …, or an object with agents')
  }
  const exported = Object.entries(typeof main === 'function' ? named : { ...named, ...main })
  const contract = exported.find(([, value]) => isAgentContract(value))?.[0]
  if (contract !== undefined && typeof main !== 'function') {
    const advice = `export default (node) => node.agent(${contract}, { handle })`
    throw refusal(path, `its export ${contract} is a contract without handlers. Add: ${advice}`)
  }
  const entries = exported.filter(([, value]) => !isAgentContract(value) && !isTopicContract(value))
  for (const [name, handlers] of entries) {
    if (!isHandlers(handlers)) throw refusal(path, `its export ${name} must be an object with receive, handle or both`)
  }
  const running = run(node, path, typeof main === 'function' ? (main as Main) : undefined)
  // Avoids an unhandled rejection. The caller still sees the error when it awaits `running`.
  running.catch(() => {})
  for (const [name, handlers] of entries) await node.agent(name, handlers as AgentHandlers)
  return { names: entries.map(([name]) => name), running }
}

async function run(node: Node, path: string, main: Main | undefined): Promise<void> {
  try {
    await main?.(node)
  } catch (cause) {
    // A MeshError keeps its code. Other errors are wrapped to name the module.
    throw cause instanceof MeshError
      ? cause
      : refusal(path, `its default export threw: ${toRemoteShape(cause).message}`, cause)
  }
}

type Main = (node: Node) => unknown

async function load(path: string): Promise<Record<string, unknown> & { default?: Main | object }> {
  try {
    return await import(pathToFileURL(resolve(path)).href)
  } catch (cause) {
    throw refusal(path, toRemoteShape(cause).message, cause)
  }
}

/** `node.agent` validates the rest. */
function isHandlers(value: unknown): value is AgentHandlers {
  return isObject(value) && ('receive' in value || 'handle' in value)
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function refusal(path: string, what: string, cause?: unknown): MeshError {
  const details = { key: 'agents', path }
  return new MeshError('ERR_CONFIG', `Cannot load agents from ${path}: ${what}`, { cause, details })
}
