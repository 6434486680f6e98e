/** Offers the tools of a server with pages under their own names too, because a page does not know the prefix. */

import type { Tool } from '@modelcontextprotocol/server'
import type { AgentDescription } from '../../../contracts/types.ts'
import { isVisibleTo, nameDigest, pagesOf } from '../apps.ts'
import { APP_METADATA, metadataOf } from '../conventions.ts'
import { type MeshTool, renamed } from './tool-definitions.ts'

export interface AppTools {
  readonly aliases: ReadonlyMap<string, MeshTool>
  /** The names that several servers with pages have, each with those servers. A call does not say which page made it. */
  readonly contested: ReadonlyMap<string, readonly string[]>
}

/** A tool that is closed to the caller still contests its name, or its page would call the other server. */
export function appToolsOf(agents: readonly AgentDescription[], listed: ReadonlyMap<string, MeshTool>): AppTools {
  const hosted = [...listed.values()].filter(({ kind }) => kind === 'hosted')
  const apps = new Map<string, Set<string>>()
  for (const { agent, definition } of hosted) if (pagesOf(definition).length > 0) apps.set(agent, new Set())
  for (const agent of agents) {
    const digests = metadataOf(agent, 'resources/read')?.[APP_METADATA]
    if (typeof digests === 'string') apps.set(agent.name, new Set(digests.split(',')))
  }
  const tools = hosted.filter(({ agent, ownName }) => apps.get(agent)?.add(nameDigest(ownName)) && !listed.has(ownName))
  const result = { aliases: new Map<string, MeshTool>(), contested: new Map<string, string[]>() }
  for (const tool of tools) {
    const digest = nameDigest(tool.ownName)
    const servers = [...apps.keys()].filter((server) => apps.get(server)!.has(digest))
    if (servers.length > 1) result.contested.set(tool.ownName, servers)
    else result.aliases.set(tool.ownName, { ...renamed(tool, tool.ownName), isAlias: true })
  }
  return result
}

/** Undefined if the client must not see the tool. A client without the extension would give every tool to its model. */
export function definitionFor({ definition, isAlias }: MeshTool, hasApps: boolean | undefined): Tool | undefined {
  if (!isAlias) return hasApps === false && !isVisibleTo('model', definition) ? undefined : definition
  if (isVisibleTo('app', definition)) return { ...definition, _meta: { ui: { visibility: ['app'] } } }
}
