/** Decides which hosted server a resource URI belongs to, and under which URI clients see a server's resource. */

import { UriTemplate } from '@modelcontextprotocol/server'
import { isJsonObject } from '../../json-values.ts'
import { mapPages } from '../apps.ts'
import type { JsonObject } from '../relay/frames.ts'

const QUALIFIED = /^(?:ui|mesh):\/\/phoenix-mesh\/[^/]+\//

/** A URI as its server knows it. */
export interface ServerUri {
  readonly agent: string
  readonly uri: string
}

export interface ServerResources {
  readonly name: string
  /** Equal for servers that seem to run the same program. */
  readonly program: string
  readonly uris: ReadonlySet<string>
  readonly pages: ReadonlySet<string>
  readonly templates: ReadonlySet<string>
}

/** A qualified URI is a prefix that names the server, and then the server's own URI. A page must keep its scheme. */
export function qualify(server: string, uri: string): string {
  return `${uri.startsWith('ui:') ? 'ui' : 'mesh'}://phoenix-mesh/${encodeURIComponent(server)}/${uri}`
}

/** The server's own URI. Undefined unless `uri` is qualified with this server. */
export function unqualify(server: string, uri: string): string | undefined {
  const own = uri.replace(QUALIFIED, '')
  return own !== uri && qualify(server, own) === uri ? own : undefined
}

/** The servers with the best claim to a URI. Of those that list it, only `linker` or else the first counts. */
export function claimantsOf(servers: readonly ServerResources[], uri: string, linker?: string): string[] {
  if (QUALIFIED.test(uri)) return []
  const listers = servers.filter((server) => lists(server, uri)).map(({ name }) => name)
  if (listers.length > 0) return [listers.find((name) => name === linker) ?? listers[0]!]
  return servers.filter((server) => matches(server, uri)).map(({ name }) => name)
}

/** The order in which an unclaimed URI is offered: first to a server that it names, then to those with its scheme. */
export function candidatesFor(servers: readonly ServerResources[], uri: string, names: string[]): string[] {
  const scheme = uri.slice(0, uri.indexOf(':') + 1)
  const related = servers.filter(({ uris, templates }) =>
    [...templates, ...uris].some((each) => each.startsWith(scheme))
  )
  const score = (server: string): number =>
    mentions(uri, server) ? 2 : Number(related.some(({ name }) => name === server))
  return QUALIFIED.test(uri) ? [] : names.toSorted((a, b) => score(b) - score(a))
}

/**
 * Qualifies a URI or template only if another server could be taken for its owner. Lists cannot show whether an
 * unlisted link is shared, so it counts as shared between servers of one program, unless it names its server or the web.
 */
export function publicUri(servers: readonly ServerResources[], server: string, uri: string, isLink: boolean): string {
  const own = servers.find(({ name }) => name === server)
  const [literal = ''] = uri.split('{', 1)
  const overlaps = ({ uris, templates }: ServerResources): boolean =>
    templates.values().some((each) => fits(each, uri) || fits(uri, each)) ||
    uris.values().some((each) => each.startsWith(literal) && fits(uri, each))
  const isRival = (other: ServerResources): boolean => {
    // A server without resources can only link to those of others.
    if (own === undefined && !uri.startsWith('ui:')) return false
    if (lists(other, uri)) return true
    if (own !== undefined && lists(own, uri)) return own.templates.has(uri) && overlaps(other)
    if (matches(other, uri)) return true
    return (
      isLink && other.program === own?.program && !matches(own, uri) && !mentions(uri, server) && !/^https?:/.test(uri)
    )
  }
  return QUALIFIED.test(uri) || servers.some((other) => other !== own && isRival(other)) ? qualify(server, uri) : uri
}

/** Maps the URIs in the result of a tool, a prompt or a read: links, embedded resources, contents and pages. */
export function mapUris(result: JsonObject, map: (uri: string) => string): JsonObject {
  const visit = (node: unknown): unknown => {
    if (Array.isArray(node)) return node.map(visit)
    if (!isJsonObject(node)) return node
    const copy = { ...node }
    if (node !== result && typeof node.uri === 'string') copy.uri = map(node.uri)
    for (const key of ['content', 'contents', 'messages', 'resource']) if (key in node) copy[key] = visit(node[key])
    return copy
  }
  return mapPages(visit(result) as JsonObject, map)
}

function lists({ uris, pages, templates }: ServerResources, uri: string): boolean {
  return uris.has(uri) || pages.has(uri) || templates.has(uri)
}

function matches({ templates }: ServerResources, uri: string): boolean {
  return templates.values().some((template) => fits(template, uri))
}

function mentions(uri: string, server: string): boolean {
  return uri.split(/[:/]/).includes(server)
}

function fits(template: string, uri: string): boolean {
  try {
    return new UriTemplate(template).match(uri) !== null
  } catch {
    return false
  }
}
