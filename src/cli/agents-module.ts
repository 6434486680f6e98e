import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import type { AgentHandlers } from '../agent/types.ts'
import type { Node } from '../node/node.ts'

export interface ModuleAgents {
  /** Of the named exports. */
  names: string[]
  /** Resolves when the default export has returned, which may be never; rejects with `ERR_CONFIG` where it threw. */
  running: Promise<void>
}

/**
 * Registers the agents of a TypeScript or JavaScript module. Each named export is an agent of that name, in the form that
 * `node.agent` takes, and so is each member of a default export, which is all that a CommonJS module has. Or that is a function
 * that is given the node, and may go on for as long as that runs.
 *
 *     export const planner = { handle: { 'plan.make': async (message, ctx) => makePlan(message.data) } }
 *     export const log = { receive: (message) => console.log(message.data) }
 *     export { planner as 'plan-b' }
 *     export default async (node) => { const agent = await node.agent('watcher'); for await (const order of agent.subscribe('orders')) … }
 *
 * Throws `ERR_CONFIG` naming the module, the export that is no agent, or what the default export threw that is no `MeshError`.
 */
export async function registerAgents(node: Node, path: string): Promise<ModuleAgents> {
  const { default: main, 'module.exports': _, ...named } = await load(path)
  if (main !== undefined && typeof main !== 'function' && !isObject(main)) {
    throw refusal(path, 'its default export must be a function (node) => …, or an object with agents')
  }
  const entries = Object.entries(typeof main === 'function' ? named : { ...named, ...main })
  for (const [name, handlers] of entries) {
    if (!isHandlers(handlers)) throw refusal(path, `its export ${name} must be an object with receive, handle or both`)
  }
  const running = run(node, path, typeof main === 'function' ? (main as Main) : undefined)
  // Whoever waits for it hears of it.
  running.catch(() => {})
  for (const [name, handlers] of entries) await node.agent(name, handlers as AgentHandlers)
  return { names: entries.map(([name]) => name), running }
}

async function run(node: Node, path: string, main: Main | undefined): Promise<void> {
  try {
    await main?.(node)
  } catch (cause) {
    // What the node refused has its own code; anything else says nothing without the name of the module.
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

/** What else is in it the node looks at. */
function isHandlers(value: unknown): value is AgentHandlers {
  return isObject(value) && ('receive' in value || 'handle' in value)
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function refusal(path: string, what: string, cause?: unknown): MeshError {
  const details = { key: 'agents', path }
  return new MeshError('ERR_CONFIG', `the agents of ${path} cannot be loaded: ${what}`, { cause, details })
}
