/** Finds deadlocks in the wait reports of all nodes. `protocols/waits` defines the rules. */

import type { Hash, Wait, WaitingHandler, WaitingRun } from '../../../../protocols/waits/messages.ts'
import { affinity, hashText, memberHash } from '../../../base/core/hash.ts'

/** `instance` is undefined for a node that is known only through the directory. */
export interface Instance {
  readonly peer: string
  readonly instance: string | undefined
}

export interface Deadlock {
  /** Equal on all nodes that see the same runs. */
  readonly signature: Hash
  /** Each agent once, in the order of the waits. */
  readonly agents: readonly string[]
  /** The nodes of its runs, sorted. */
  readonly peers: readonly string[]
  /** A message in it waits for its key, so more slots would not end it. */
  readonly keyed: boolean
  /** Its waits on the node that has found it. */
  readonly waits: readonly LocalWait[]
}

export interface LocalWait {
  readonly run: WaitingRun
  readonly wait: Wait
  /** A handler runs the awaited message. */
  readonly isRunning: boolean
}

/** A vertex of an AND-OR graph. It stays blocked while `any` or `all` of its blockers do. */
interface Vertex {
  readonly needs: 'any' | 'all'
  readonly blockers: Vertex[]
  readonly run?: { readonly peer: string; readonly agent: string; readonly id: Hash }
  readonly keyed?: boolean
  readonly local?: LocalWait | undefined
}

interface Handler {
  readonly report: WaitingHandler
  readonly runs: ReadonlyMap<WaitingRun, Vertex>
  /** Blocked if every slot is held by a blocked run. */
  readonly slots: Vertex
}

/** The deadlocks that include a run on the node `self`. */
export function findDeadlocks(
  self: string,
  reports: ReadonlyMap<string, readonly WaitingHandler[]>,
  instancesOf: (agent: string) => readonly Instance[]
): Deadlock[] {
  const vertices = new WaitGraph(reports, instancesOf).reachableFrom(self)
  const dependants = new Map<Vertex, Vertex[]>(Array.from(vertices, (vertex) => [vertex, []]))
  for (const vertex of vertices) for (const blocker of vertex.blockers) dependants.get(blocker)!.push(vertex)
  const blocked = blockedAmong(dependants)
  const deadlocks: Deadlock[] = []
  const assigned = new Set<Vertex>()
  for (const start of blocked) {
    if (start.run?.peer !== self || assigned.has(start)) continue
    const waiting = reachable(dependants.get(start)!, (vertex) => dependants.get(vertex)!, blocked)
    if (!waiting.has(start)) continue
    const component = [...reachable([start], ({ blockers }) => blockers, waiting)]
    for (const vertex of component) assigned.add(vertex)
    const runs = component.flatMap(({ run }) => run ?? [])
    deadlocks.push({
      signature: runs.reduce((sum, { id }) => (sum + id) >>> 0, 0),
      agents: [...new Set(runs.map(({ agent }) => agent))],
      peers: [...new Set(runs.map(({ peer }) => peer))].sort(),
      keyed: component.some(({ keyed }) => keyed),
      waits: component.flatMap(({ local }) => local ?? [])
    })
  }
  return deadlocks
}

/** Those of `agents` that lie on a cycle of `edges`. */
export function agentsOnCycles(agents: Iterable<string>, edges: Iterable<readonly [string, string]>): Set<string> {
  const byAgent = Map.groupBy(edges, ([from]) => from)
  const next = (agent: string): string[] => byAgent.get(agent)?.map(([, to]) => to) ?? []
  return new Set([...agents].filter((agent) => reachable(next(agent), next).has(agent)))
}

/** The vertices that can be reached from `starts` without leaving `within`, in breadth-first order. */
function reachable<T>(starts: Iterable<T>, next: (vertex: T) => Iterable<T>, within?: ReadonlySet<T>): Set<T> {
  const found = new Set<T>()
  const add = (vertices: Iterable<T>): void => {
    for (const vertex of vertices) if (within?.has(vertex) !== false) found.add(vertex)
  }
  add(starts)
  for (const vertex of found) add(next(vertex))
  return found
}

/** Graph reduction: a vertex without blockers can proceed, and so may the vertices that depend on it. */
function blockedAmong(dependants: ReadonlyMap<Vertex, readonly Vertex[]>): Set<Vertex> {
  const free = new Set(dependants.keys().filter(({ blockers }) => blockers.length === 0))
  const remaining = new Map<Vertex, number>()
  for (const vertex of free) {
    for (const dependant of dependants.get(vertex)!) {
      const left = (remaining.get(dependant) ?? dependant.blockers.length) - 1
      remaining.set(dependant, left)
      if (dependant.needs === 'all' || left === 0) free.add(dependant)
    }
  }
  return new Set(dependants.keys().filter((vertex) => !free.has(vertex)))
}

/** The wait-for graph. Whatever is not reported counts as able to proceed, so missing data causes no false alarm. */
class WaitGraph {
  /** By `addressOf`. */
  readonly #handlers = new Map<string, Handler[]>()
  readonly #byOrder = new Map<Hash, Vertex>()
  /** The runs whose waits have no vertices yet. */
  readonly #unexpanded = new Map<Vertex, WaitingRun>()
  readonly #instancesOf: (agent: string) => readonly Instance[]

  constructor(
    reports: ReadonlyMap<string, readonly WaitingHandler[]>,
    instancesOf: (agent: string) => readonly Instance[]
  ) {
    this.#instancesOf = instancesOf
    for (const [peer, handlers] of reports) for (const handler of handlers) this.#add(peer, handler)
  }

  reachableFrom(peer: string): Set<Vertex> {
    const starts = [...this.#unexpanded.keys()].filter(({ run }) => run!.peer === peer)
    return reachable(starts, (vertex) => {
      const run = this.#unexpanded.get(vertex)
      for (const wait of run?.waits ?? []) {
        const blockers = this.#blockersOf(wait)
        const isRunning = blockers[0]!.run !== undefined
        const local = vertex.run!.peer === peer ? { run: run!, wait, isRunning } : undefined
        vertex.blockers.push({ needs: 'any', blockers, local })
      }
      this.#unexpanded.delete(vertex)
      return vertex.blockers
    })
  }

  #add(peer: string, report: WaitingHandler): void {
    const runs = new Map<WaitingRun, Vertex>()
    for (const run of report.runs) {
      const vertex: Vertex = { needs: 'any', blockers: [], run: { peer, agent: report.agent, id: run.id } }
      runs.set(run, vertex)
      this.#unexpanded.set(vertex, run)
      if (run.order !== null) this.#byOrder.set(run.order, vertex)
    }
    const slots: Vertex = { needs: 'all', blockers: report.full ? [...runs.values()] : [] }
    const address = addressOf(report.agent, { peer, instance: report.instance })
    this.#handlers.set(address, [...(this.#handlers.get(address) ?? []), { report, runs, slots }])
  }

  /** The wait is blocked while any of these is. They are runs if its message is running. */
  #blockersOf(wait: Wait): Vertex[] {
    const handlers = candidatesOf(wait, this.#instancesOf(wait.agent)).map((instance) =>
      this.#handlers.get(addressOf(wait.agent, instance))?.find(({ report }) => takes(report, wait))
    )
    const running = handlers.flatMap((handler) => runsOf(handler, ({ id }) => id === wait.id))
    if (running.length > 0) return running
    const slots: Vertex = { needs: 'all', blockers: handlers.map((handler) => handler?.slots ?? FREE) }
    if (wait.request) return [slots]
    const holders = wait.key === null ? [] : runsOf(handlers[0], ({ key }) => key === wait.key)
    const predecessor = wait.order === null ? undefined : this.#byOrder.get(wait.order)
    if (predecessor !== undefined) holders.push(predecessor)
    return [slots, { needs: 'any', blockers: holders, keyed: true }]
  }
}

const FREE: Vertex = { needs: 'any', blockers: [] }

function addressOf(agent: string, { peer, instance }: Instance): string {
  return `${agent}\0${peer}\0${instance}`
}

function runsOf(handler: Handler | undefined, matches: (run: WaitingRun) => boolean): Vertex[] {
  return handler?.report.runs.filter(matches).map((run) => handler.runs.get(run)!) ?? []
}

/** A replicated job goes to either kind of handler, and a report lists them in its order of preference. */
function takes({ request, type, except }: WaitingHandler, wait: Wait): boolean {
  if (wait.key === null && wait.order !== null) return type === null || type === wait.type
  return request === wait.request && (type === null ? !except.includes(wait.type) : type === wait.type)
}

/** The instances to which routing may give the message. */
function candidatesOf(wait: Wait, instances: readonly Instance[]): Instance[] {
  const fits = (named: Hash | null, text = ''): boolean => named === null || named === hashText(text)
  const matching = instances.filter(({ peer, instance }) => fits(wait.peer, peer) && fits(wait.instance, instance))
  const { key } = wait
  if (key === null || matching.length < 2) return matching
  const score = ({ peer, instance = '' }: Instance): number => affinity(key, memberHash(peer, instance))
  return [matching.reduce((owner, other) => (score(other) > score(owner) ? other : owner))]
}
