/** The table of the gateway's routes, and the search for a path in it. Routing and the OpenAPI document both read it. */

import { decodeSegment } from '../../../../protocols/http2/percent-encoding.ts'
import { CALLER_ROUTES } from './callers.ts'
import { REPLICATED_ROUTES } from './replicated.ts'
import type { PathNames, Route } from './route.ts'
import { WORKER_ROUTES } from './workers.ts'

export const ROUTES: readonly Route[] = [...CALLER_ROUTES, ...WORKER_ROUTES, ...REPLICATED_ROUTES]

/** The routes at one path. */
export interface PathMatch {
  /** By HTTP method. */
  readonly routes: ReadonlyMap<string, Route>
  readonly names: PathNames
}

/** A node in the trie of path segments. */
interface TrieNode {
  readonly literals: Map<string, TrieNode>
  /** The child that takes any other segment. */
  variable: TrieNode | undefined
  readonly routes: Map<string, Route>
  /** The name and index of each variable segment on the way here. */
  readonly variables: readonly (readonly [name: string, index: number])[]
  decode: (segment: string) => string
}

const ROOT = nodeOf([])

for (const route of ROUTES) {
  insert(route.path, route)
  if (route.takesType) insert(`${route.path}/{type}`, route)
}

/** Returns undefined for an unknown path. Ignores the query string. A literal segment wins over a variable one. */
export function matchPath(pathAndQuery: string): PathMatch | undefined {
  const end = pathAndQuery.indexOf('?')
  const segments = (end < 0 ? pathAndQuery : pathAndQuery.slice(0, end)).split('/')
  let node: TrieNode | undefined = ROOT
  for (const segment of segments) {
    // A lookup hashes the segment, which is slow for a long id.
    node = (node.literals.size > 0 ? node.literals.get(segment) : undefined) ?? node.variable
    if (node === undefined) return undefined
  }
  if (node.routes.size === 0) return undefined
  const names: Record<string, string> = {}
  for (const [name, index] of node.variables) {
    names[name] = node.decode(segments[index]!)
    if (names[name] === '') return undefined
  }
  return { routes: node.routes, names: names as PathNames }
}

function nodeOf(variables: TrieNode['variables']): TrieNode {
  return { literals: new Map(), variable: undefined, routes: new Map(), variables, decode: decodeSegment }
}

function insert(pattern: string, route: Route): void {
  let node = ROOT
  for (const [index, segment] of pattern.split('/').entries()) {
    if (segment.startsWith('{')) {
      node.variable ??= nodeOf([...node.variables, [segment.slice(1, -1), index]])
      node = node.variable
    } else {
      if (!node.literals.has(segment)) node.literals.set(segment, nodeOf(node.variables))
      node = node.literals.get(segment)!
    }
  }
  node.decode = route.decode ?? decodeSegment
  node.routes.set(route.method, route)
  if (route.takesHead) node.routes.set('HEAD', route)
}
