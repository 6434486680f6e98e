/** Queries nodes for their agents' contracts and caches the answers. */

import { decodeAnswer, decodeDescription } from '../../protocols/discovery/codec.ts'
import { DIGEST_KEY, MAX_ANSWER_BYTES, MAX_PATTERNS } from '../../protocols/discovery/constants.ts'
import type { DeclaredOperation, OperationDescription, Query } from '../../protocols/discovery/messages.ts'
import { describeThrown, MeshError, propertyOf } from '../../protocols/errors.ts'
import { durationsOf, operationId, parseOperations } from '../../protocols/jobs/operations.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import { GenerationalCache } from '../base/core/collections/generational-cache.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { sleep, withDeadline } from '../base/deadline.ts'
import { Interner } from '../base/interner.ts'
import { Limiter } from '../base/limiter.ts'
import type { Clock, Host, Timer } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import type { Links } from '../links/types.ts'
import { checkWait, checkWaitKeys } from '../messaging/options/options.ts'
import { agentOf, isForeign } from '../messaging/source.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { AbsentHosts, NamedInstance } from '../routing/absent-hosts.ts'
import type { Router } from '../routing/core/router.ts'
import type { Member } from '../routing/core/target-group.ts'
import { HOST_WAIT_MS, type PlacedHosts } from '../routing/placed-hosts.ts'
import { agentKey, agentOf as announcedBy } from '../routing/route-sync.ts'
import { hasWildcard, matches } from '../security/authorization/core/pattern.ts'
import { Catalog, type CatalogComponents } from './catalog.ts'
import { lookupKeys, merge, satisfies } from './core/descriptions.ts'
import { DiscoveryLinks } from './discovery-links.ts'
import { LAST_KNOWN } from './last-known.ts'
import { digestOf, originalOf } from './summaries.ts'
import type { AgentDescription, ContractEvent, DiscoveryQuery } from './types.ts'

export interface DiscoveryComponents extends CatalogComponents {
  host: Pick<Host, 'peer' | 'isConnected'>
  clock: Clock
  links: Links
  router: Pick<Router, 'group' | 'has'>
  placedHosts: PlacedHosts
  absentHosts: AbsentHosts
  emit(event: ContractEvent): void
}

export interface HostedSearch<T> {
  find(): Promise<T | undefined>
  concerns(agent: string): boolean
  readonly signal: AbortSignal
}

/** Nodes that one call asks at a time. */
const CONCURRENCY = 16
const CACHE_PERIOD_MS = 600_000
/** How long to keep a failure, or an answer from outside the view, which no digest invalidates. */
const UNVERIFIED_TTL_MS = 5_000
const DIGESTS_PER_QUERY = 1_000
/** Each host outside the view costs a connection, so a query fails once this many hosts have matched. */
const MAX_DISTANT_HOSTS = 20
/** How long a call without a timeout asks again for missing answers. A transfer that advances may take longer. */
const RETRY_FOR_MS = 10_000
const RETRY_MS = 500
const COALESCE_MS = 50
/** Changes outside a partial view are not announced, so listeners are prompted at this interval. */
const POLL_MS = 30_000

interface CachedAnswer {
  readonly digest: string | undefined
  /** Undefined if the query has failed. */
  readonly agents: Promise<AgentDescription[] | undefined>
  /** The latest answer, which may be that for an earlier digest. */
  last: { readonly agents: AgentDescription[]; readonly bytes: number } | undefined
  /** Monotonic ms. */
  expires: number
  failure?: unknown
}

/** One call of `discover()`. */
interface Search {
  readonly query: Query
  readonly details: ReadonlySet<string>
  /** See `lastKnown`. */
  readonly acceptsLastKnown: boolean
  /** The nodes whose answers are outstanding, each with the failure of its latest query, if any. */
  readonly missing: Map<string, unknown>
}

/** Finds agents by asking the nodes that host them. Answers are cached until the node's digest changes. */
export class Discovery {
  readonly catalog: Catalog
  readonly #components: DiscoveryComponents
  readonly #links: DiscoveryLinks
  readonly #cache = new GenerationalCache<CachedAnswer>(CACHE_PERIOD_MS, 2 * MAX_ANSWER_BYTES)
  /** Whole operations by digest. A caller gets one only if a host has shown it the summary. */
  readonly #details = new GenerationalCache<OperationDescription>(CACHE_PERIOD_MS, 4 * MAX_ANSWER_BYTES)
  readonly #descriptions = new Interner<AgentDescription>()
  readonly #operations = new Interner<OperationDescription>()
  readonly #listeners = new Set<() => void>()
  /** The peers whose last query has failed. */
  readonly #unanswered = new BoundedSet<string>(MAX_TRACKED_PEERS)
  #notice: { timer: Timer; at: number } | undefined
  #revision = 0
  #stopped = false

  constructor(components: DiscoveryComponents) {
    this.#components = components
    this.catalog = new Catalog(components, () => {
      this.#revision++
      this.#notify(COALESCE_MS)
    })
    this.#links = new DiscoveryLinks(components.links, components.clock, this.catalog)
    components.membership.subscribe((event) => {
      this.#revision++
      if (event.kind === 'member-up') this.#unanswered.delete(event.member.record.peer)
      if (event.kind !== 'entry' || event.entry.key === DIGEST_KEY) this.#notify(COALESCE_MS)
    })
  }

  stop(): void {
    this.#stopped = true
    this.#notice?.timer.cancel()
  }

  /** `source` is that of the calling agent, or undefined for the node itself. */
  async discover(source: string | undefined, given: DiscoveryQuery, options: WaitOptions): Promise<AgentDescription[]> {
    checkWait(options)
    checkWaitKeys(options)
    const { clock } = this.#components
    const query = toQuery(source, given)
    const acceptsLastKnown = LAST_KNOWN in given
    const search: Search = { query, details: new Set(given.details), acceptsLastKnown, missing: new Map() }
    const collect = (): Promise<AgentDescription[]> => this.#collectAll(search, options)
    const joined = this.#whenJoined(query, options)
    return withDeadline(joined?.then(collect) ?? collect(), clock, options, () => this.#incomplete(search))
  }

  /** An agent that is asked for by name and is known can be described without the rest of the mesh. */
  #whenJoined({ names }: Query, options: WaitOptions): Promise<void> | undefined {
    const { membership, router } = this.#components
    return names?.every((name) => router.has(name)) ? undefined : membership.whenJoined(options)
  }

  /** Repeats the search until no node that could have a matching agent is missing. */
  async #collectAll(search: Search, options: WaitOptions): Promise<AgentDescription[]> {
    const { clock } = this.#components
    const { query, missing } = search
    const until = clock.monotonic() + (options.timeout ?? RETRY_FOR_MS)
    do {
      if (this.#stopped) throw stoppedError()
      missing.clear()
      for (const peer of this.#absentHosts(search)) missing.set(peer, undefined)
      if (missing.size === 0) {
        const agents = await this.#collect(search)
        const absent = this.#absentHosts(search)
        for (const peer of missing.keys())
          if (!absent.includes(peer) && !this.#mayHaveMatch(peer, query)) missing.delete(peer)
        if (missing.size === 0) return agents
        if (missing.values().some(isTooLarge)) break
      }
      await sleep(clock, RETRY_MS)
      // The hosts may have been given up because this node is cut off.
      if (this.#absentHosts(search).length === 0) await this.#whenJoined(query, options)
    } while (clock.monotonic() < until && !options.signal?.aborted)
    throw this.#incomplete(search)
  }

  /** As in a call to all instances, the lost instance of a placed agent does not count once it has been replaced. */
  #absentHosts({ query, acceptsLastKnown }: Search): string[] {
    const { absentHosts, placedHosts, router } = this.#components
    if (acceptsLastKnown) return []
    return absentHosts.seekAll(
      (lost) => mayMatch(lost, query) && !(placedHosts.has(lost.name) && router.has(lost.name))
    )
  }

  /** A provider outside the view has announced a matching key. It counts as stopped only if its connection is gone. */
  #mayHaveMatch(peer: string, query: Query): boolean {
    const { membership, authority, host } = this.#components
    if (this.crowded && !this.#isInView(peer)) return host.isConnected(peer)
    return Iterator.from(membership.member(peer)?.entries.values() ?? []).some((entry) => {
      const agent = announcedBy(entry)
      if (agent === undefined || !authority.mayHost(agent.name, peer)) return false
      return mayMatch({ ...agent, operations: parseOperations(entry.value) }, query)
    })
  }

  #incomplete({ missing }: Search): MeshError | undefined {
    if (missing.size === 0) return undefined
    const peers = [...missing.keys()]
    const nodes = this.#components.absentHosts.describe(peers)
    const tooLarge = missing.values().find(isTooLarge)
    const options = { cause: tooLarge ?? missing.values().find(Boolean), details: { peers } }
    if (tooLarge !== undefined) {
      const message = `\`discover()\` got no complete answer from ${nodes}. One node's answer may have at most ${MAX_ANSWER_BYTES} bytes. Use a narrower query.`
      return new MeshError('ERR_LIMIT', message, options)
    }
    const message = `\`discover()\` timed out without an answer from ${nodes}. Retry later, or ask only for agents that run elsewhere.`
    return new MeshError('ERR_TIMEOUT', message, options)
  }

  /**
   * Only its active host describes a placed agent. So `find` is repeated while it has no result and one of the placed
   * agents that it `concerns` is between two hosts. The same holds for any agent whose hosts are reconnecting. Rejects
   * like `PlacedHosts.wait`.
   */
  async findOnceHosted<T>({ find, concerns, signal }: HostedSearch<T>): Promise<T | undefined> {
    const { placedHosts, absentHosts, router, clock } = this.#components
    const deadline = clock.monotonic() + HOST_WAIT_MS
    const isUndescribed = (name: string): boolean =>
      placedHosts.lacksHost(name) ||
      [...(router.group(name)?.targets.keys() ?? [])].every((peer) => this.#unanswered.has(peer))
    for (let isConfirming = false; ; ) {
      const found = await find()
      if (found !== undefined) return found
      const absent = absentHosts.find((name) => concerns(name) && !placedHosts.has(name))
      if (absent !== undefined) {
        await absentHosts.wait(absent, undefined, { timeout: deadline - clock.monotonic(), signal })
        continue
      }
      const names = placedHosts.names().filter(concerns)
      const awaited = names.find(isUndescribed)
      if (names.length === 0 || (awaited === undefined && isConfirming)) return undefined
      // If every agent has a host, one may have moved during the query.
      isConfirming = awaited === undefined
      await placedHosts.wait(awaited ?? names[0]!, { timeout: deadline - clock.monotonic(), signal })
    }
  }

  /** Changes as soon as the result of `instancesWithContract` may have. `onChange` reports changes with a delay. */
  get revision(): number {
    return this.#revision
  }

  /** True if the mesh may have hosts outside the view, which only a lookup finds. */
  get crowded(): boolean {
    return this.#components.membership.crowded
  }

  /** The instances of an agent that announce a contract, on this node and in its view. It sends no query. */
  instancesWithContract(name: string): { peer: string; instance: string }[] {
    const { host, membership, router } = this.#components
    const found = Array.from(this.catalog.contractsOf(name).keys(), (instance) => ({ peer: host.peer, instance }))
    const prefix = agentKey(name, '')
    const group = router.group(name)
    for (const peer of group?.targets.keys() ?? []) {
      if (peer === host.peer) continue
      for (const [key, { value }] of membership.member(peer)?.entries ?? []) {
        if (!key.startsWith(prefix) || propertyOf(value, 'contract') !== true) continue
        const instance = key.slice(prefix.length)
        if (group!.member(peer, instance) !== undefined) found.push({ peer, instance })
      }
    }
    return found
  }

  /** The operations in the contracts that other nodes have for an agent, for a node that hosts it too. */
  async declaredElsewhere(name: string): Promise<DeclaredOperation[]> {
    const { host, authority } = this.#components
    const outside = this.crowded
      ? await this.#providers(name, { names: [name], hosting: true }, { acceptsSome: true, isFresh: false }).catch(
          () => []
        )
      : []
    const peers = new Set([...this.instancesWithContract(name).map(({ peer }) => peer), ...outside])
    const hosts = [...peers].filter((peer) => peer !== host.peer && authority.mayHost(name, peer)).sort()
    const query = { names: [name], hosting: true }
    const answers = await this.#answersOf(hosts, async (peer) => (await this.#answerOf(peer, query).agents) ?? [])
    return answers
      .flat()
      .flatMap((agent): readonly DeclaredOperation[] => (agent.name === name ? agent.operations : []))
  }

  /** Gives a member from the directory the durations that a member of the view would have announced. Never rejects. */
  async fetchDurations(member: Member, source: string): Promise<void> {
    const { agent: name, locality, group } = member.target
    const agents = (await this.#answerOf(locality.peer, toQuery(source, { name })).agents) ?? []
    group.announceDurations(member, new Map(durationsOf(agents.find((agent) => agent.name === name)?.operations ?? [])))
  }

  onChange(listener: () => void): () => void {
    if (typeof listener !== 'function') throw invalidOption('listener', 'a function')
    const own = (): void => listener()
    this.#listeners.add(own)
    if (this.#components.membership.crowded) this.#notify(POLL_MS)
    return () => void this.#listeners.delete(own)
  }

  #notify(delay: number): void {
    if (this.#stopped || this.#listeners.size === 0) return
    const { clock, membership } = this.#components
    const at = clock.monotonic() + delay
    if (this.#notice !== undefined && this.#notice.at <= at) return
    this.#notice?.timer.cancel()
    const timer = clock.after(delay, () => {
      this.#notice = undefined
      if (membership.crowded) this.#notify(POLL_MS)
      for (const listener of this.#listeners) queueMicrotask(listener)
    })
    this.#notice = { timer, at }
  }

  /** Asks each host once, and leaves those that fail in `search.missing`. */
  async #collect(search: Search): Promise<AgentDescription[]> {
    const { query, details, acceptsLastKnown, missing } = search
    const { host, membership } = this.#components
    // The lookup's connections may evict these from the view.
    const inView = this.#hostsInView(query)
    // A gateway lists no instances, so some hosts of a named agent are enough for it.
    const lookUp = (key: string): Promise<string[]> =>
      this.#providers(key, query, {
        acceptsSome: acceptsLastKnown && query.names?.includes(key) === true,
        isFresh: !acceptsLastKnown
      })
    const outside = membership.crowded ? await Promise.all(lookupKeys(query).map(lookUp)) : []
    const peers = [...new Set([...inView, ...this.#hostsInView(query), ...outside.flat()])].sort()
    const answers = await this.#answersOf(peers, async (peer) => {
      missing.set(peer, undefined)
      const answer = this.#answerOf(peer, query, acceptsLastKnown ? 'without-last' : 'always')
      const agents = (await answer.agents) ?? (acceptsLastKnown ? answer.last?.agents : undefined)
      if (agents === undefined) missing.set(peer, answer.failure)
      else missing.delete(peer)
      return agents ?? []
    })
    if (this.#stopped) throw stoppedError()
    const agents = merge([...this.catalog.answer(query, host.peer), ...answers.flat()])
    if (details.size === 0) return agents
    const isWanted = ({ type, digest }: OperationDescription): boolean => digest !== undefined && details.has(type)
    const found = new Map<string | undefined, OperationDescription | undefined>()
    for (const summary of agents.flatMap(({ operations }) => operations.filter(isWanted))) {
      found.set(summary.digest, originalOf(summary) ?? this.#details.get(summary.digest!))
    }
    const isUnfilled = (digest: string): boolean => found.has(digest) && found.get(digest) === undefined
    const offers = answers.map((answer) =>
      answer.flatMap(({ operations }) => operations.filter(isWanted).map(({ digest }) => digest!))
    )
    for (const [i, peer] of peers.entries()) {
      if (missing.has(peer) || !offers[i]!.some(isUnfilled)) continue
      missing.set(peer, undefined)
      await this.#fetchDetails(peer, query, offers[i]!, found)
      missing.delete(peer)
    }
    // A host that failed is not missing if another host supplied the same details.
    for (const [i, peer] of peers.entries())
      if (!missing.has(peer) && offers[i]!.some(isUnfilled)) missing.set(peer, undefined)
    return agents.map((agent) => ({
      ...agent,
      operations: agent.operations.map((operation) => found.get(operation.digest) ?? operation)
    }))
  }

  /** The answer of each peer, without the agents that it may not host. */
  #answersOf(
    peers: readonly string[],
    ask: (peer: string) => Promise<AgentDescription[]>
  ): Promise<AgentDescription[][]> {
    const limiter = new Limiter(CONCURRENCY)
    return Promise.all(
      peers.map(async (peer) => {
        const agents = await limiter.run(() => ask(peer))
        return agents.filter(({ name }) => this.#components.authority.mayHost(name, peer))
      })
    )
  }

  /** Fills the empty entries of `found` that the peer offers. The others stay summaries. */
  async #fetchDetails(
    peer: string,
    query: Query,
    offered: readonly string[],
    found: Map<string | undefined, OperationDescription | undefined>
  ): Promise<void> {
    const { clock, emit } = this.#components
    try {
      for (let before = Infinity; ; ) {
        const missing = offered.filter((digest) => found.has(digest) && found.get(digest) === undefined)
        if (missing.length === 0 || missing.length === before) return
        before = missing.length
        const bytes = await this.#links.ask(peer, { ...query, digests: missing.slice(0, DIGESTS_PER_QUERY) })
        for (const operation of decodeAnswer(bytes).flatMap(({ operations }) => operations)) {
          const json = JSON.stringify(operation)
          const digest = digestOf(json)
          if (!found.has(digest)) continue
          found.set(digest, operation)
          this.#details.set(digest, operation, json.length, clock.monotonic())
        }
      }
    } catch (error) {
      if (!this.#stopped) emit({ kind: 'discovery-failed', peer, message: describeThrown(error) })
    }
  }

  #hostsInView({ names }: Query): string[] {
    const { membership, router, host } = this.#components
    const peers =
      names === undefined || names.some(hasWildcard)
        ? Array.from(membership.members(), ({ record }) => record.peer)
        : names.flatMap((name) => [...(router.group(name)?.targets.keys() ?? [])])
    return peers.filter((peer) => peer !== host.peer && this.#digestOf(peer) !== undefined)
  }

  #digestOf(peer: string): string | undefined {
    const value = this.#components.membership.member(peer)?.entries.get(DIGEST_KEY)?.value
    return typeof value === 'string' ? value : undefined
  }

  #isInView(peer: string): boolean {
    const state = this.#components.membership.member(peer)?.state
    return state === 'alive' || state === 'suspect'
  }

  /**
   * The running providers of a directory key. A record outlives its agent, so only those that answer with a match count
   * towards the limit. Throws `ERR_TIMEOUT` or `ERR_LIMIT`, unless `acceptsSome` is set and one has matched.
   * No change outside the view invalidates a cache, so `isFresh` bypasses the caches.
   */
  async #providers(
    key: string,
    query: Query,
    { acceptsSome, isFresh }: { acceptsSome: boolean; isFresh: boolean }
  ): Promise<string[]> {
    const { directory } = this.#components
    if (isFresh) directory.forget(key)
    const peers: string[] = []
    const answers: Promise<unknown>[] = []
    const full = new AbortController()
    let matches = 0
    let failure: unknown
    try {
      for await (const peer of directory.find(key, { signal: full.signal })) {
        peers.push(peer)
        const { agents } = this.#answerOf(peer, query, isFresh ? 'unverified' : undefined)
        answers.push(agents.then((found) => found?.length && ++matches >= MAX_DISTANT_HOSTS && full.abort()))
      }
    } catch (error) {
      failure = error
    }
    if (failure !== undefined || peers.length >= MAX_DISTANT_HOSTS) await Promise.all(answers)
    if ((failure === undefined && !full.signal.aborted) || (acceptsSome && matches > 0)) return peers
    if (!full.signal.aborted) {
      const message = `\`discover()\` got no complete answer when it looked up the hosts outside this node's view. Retry later.`
      throw new MeshError('ERR_TIMEOUT', message, { cause: failure })
    }
    const message = `\`discover()\` cannot list all matching agents, because the mesh is larger than limits.members and at least ${MAX_DISTANT_HOSTS} nodes match. Calls to the agents still work. To list them, use a narrower query or raise limits.members.`
    throw new MeshError('ERR_LIMIT', message, { details: { key: 'limits.members' } })
  }

  /** A failure is cached too, and so is an `unverified` answer from outside the view. `retry` says when the caller cannot use those. */
  #answerOf(peer: string, query: Query, retry?: 'always' | 'without-last' | 'unverified'): CachedAnswer {
    const { clock, emit } = this.#components
    const key = peer + JSON.stringify(query)
    const digest = this.#digestOf(peer)
    const known = retry === 'unverified' && digest === undefined ? undefined : this.#cache.get(key)
    const retries = retry === 'always' || (retry === 'without-last' && known?.last === undefined)
    const isRetried = known?.failure !== undefined && ((retries && digest !== undefined) || !this.#unanswered.has(peer))
    if (known !== undefined && known.digest === digest && known.expires > clock.monotonic() && !isRetried) return known
    const agents = this.#links
      .ask(peer, query)
      .then((bytes) => {
        this.#unanswered.delete(peer)
        if (digest === undefined) entry.expires = clock.monotonic() + UNVERIFIED_TTL_MS
        if (this.#cache.get(key) === entry) this.#cache.set(key, entry, bytes.length, clock.monotonic())
        const agents = decodeAnswer(bytes, this.#decodeShared).filter((agent) => satisfies(agent, query))
        if (digest !== undefined) entry.last = { agents, bytes: bytes.length }
        return agents
      })
      .catch((error: unknown) => {
        const isRepeat = retries && this.#unanswered.has(peer)
        this.#unanswered.add(peer)
        entry.failure = error
        entry.expires = clock.monotonic() + UNVERIFIED_TTL_MS
        // Provider records outlive their nodes, so a failure outside the view is routine.
        if (this.#stopped || this.#digestOf(peer) === undefined) return undefined
        if (!isRepeat) emit({ kind: 'discovery-failed', peer, message: describeThrown(error) })
        this.#notify(UNVERIFIED_TTL_MS)
        return undefined
      })
    const entry: CachedAnswer = {
      digest,
      agents,
      last: digest === undefined ? undefined : known?.last,
      expires: Number.POSITIVE_INFINITY
    }
    // The weight includes an allowance for the entry itself.
    this.#cache.set(key, entry, key.length + 1_024 + (entry.last?.bytes ?? 0), clock.monotonic())
    return entry
  }

  /** Each caller has its own answer, but what is equal in two answers is kept once. */
  readonly #decodeShared = (line: string): AgentDescription =>
    this.#descriptions.intern(line, () => {
      const { operations, ...agent } = decodeDescription(line)
      // The MCP gateway caches a tool by its operation, and derives it from these two fields as well.
      const scope = digestOf(JSON.stringify([agent.name, agent.description]))
      const shared = operations.map((each) => this.#operations.intern(scope + JSON.stringify(each), () => each))
      return { ...agent, operations: shared }
    })
}

/** Whether an announced instance could be in the result. Announcements have no tags, and may have no types. */
function mayMatch({ name, operations }: NamedInstance, { names, type }: Query): boolean {
  if (operations?.size === 0 || names?.some((pattern) => matches(pattern, name)) === false) return false
  if (type === undefined || operations === undefined) return true
  return [type, '*'].some(
    (one) => operations.has(operationId('handle', one)) || operations.has(operationId('receive', one))
  )
}

function isTooLarge(failure: unknown): boolean {
  return [failure, propertyOf(failure, 'cause')].some((error) => propertyOf(error, 'code') === 'ERR_LIMIT')
}

function toQuery(source: string | undefined, query: DiscoveryQuery): Query {
  if (typeof query !== 'object' || query === null) throw invalidOption('query', 'an object, such as { tag: "demo" }')
  const { name, tag, type, details = [], ...rest } = query
  const [unknown] = Object.keys(rest)
  if (unknown !== undefined) throw invalidOption(unknown, 'omitted: a query has only name, tag, type and details')
  const isLabel = (value: unknown): boolean => typeof value === 'string' && value !== '' && value.length <= 255
  const names = name === undefined ? undefined : [name].flat()
  if (names !== undefined && (names.length > MAX_PATTERNS || !names.every(isLabel))) {
    throw invalidOption('name', `a name or pattern, or a list of at most ${MAX_PATTERNS}`)
  }
  if (tag !== undefined && !isLabel(tag)) throw invalidOption('tag', 'a string of 1 to 255 characters')
  if (type !== undefined && !isLabel(type)) throw invalidOption('type', 'a string of 1 to 255 characters')
  if (!Array.isArray(details)) throw invalidOption('details', 'a list of message types')
  return { caller: source && agentOf(source), external: source !== undefined && isForeign(source), names, tag, type }
}
