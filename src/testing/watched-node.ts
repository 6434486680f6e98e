import type { Agent } from '../agent/agent.ts'
import type { Election, KeyValueGroup, OpenConsensus } from '../consensus/types.ts'
import { createClient } from '../contracts/client.ts'
import type { JobOperation, JobTracker } from '../contracts/types.ts'
import type { Gossip } from '../gossip/api-types.ts'
import type { GossipMap } from '../gossip/types.ts'
import { StoredReceipt } from '../messaging/outgoing/receipt.ts'
import type { Receipt } from '../messaging/types.ts'
import type { Node } from '../node/node.ts'
import type { Pipeline } from '../pipeline/pipeline.ts'
import { keepMicrotasksRunning } from './event-loop.ts'
import type { WaitKind, Waits } from './waits.ts'

type Follow = <T>(kind: WaitKind, promise: Promise<T>) => Promise<T>

/** Wraps a node and the objects it returns in proxies, so that virtual time advances while a test awaits them. */
export function watchNode(node: Node, waits: Waits): Node {
  const follow: Follow = (kind, promise) => waits.follow(watched, kind, promise)
  const watched = watch(node, follow, {
    agent: (async (...given: Parameters<Node['agent']>) =>
      watchAgent(await follow('call', node.agent(...given)), follow)) as Node['agent'],
    pipeline: async (...given) => watchPipeline(await follow('call', node.pipeline(...given)), follow),
    deadLetters: watch(node.deadLetters, follow, {
      replay: async (...given) => {
        const receipt = await follow('call', node.deadLetters.replay(...given))
        return receipt && watchReceipt(receipt, follow)
      },
      list: (...given) => watchIterable(node.deadLetters.list(...given), 'part', follow)
    }),
    jobs: watch(node.jobs, follow, {
      watch: (...given) => watchIterable(node.jobs.watch(...given), 'part', follow),
      list: (...given) => watchIterable(node.jobs.list(...given), 'part', follow)
    }),
    positions: watch(node.positions, follow, {
      list: (...given) => watchIterable(node.positions.list(...given), 'part', follow)
    }),
    consensus: (async (...given: Parameters<OpenConsensus>) =>
      watchGroup((await follow('call', node.consensus(...given))) as KeyValueGroup, follow)) as OpenConsensus,
    consensusGroups: () => node.consensusGroups().map((group) => watchGroup(group as KeyValueGroup, follow)),
    placement: watch(node.placement, follow, {
      changes: (...given) => watchIterator(node.placement.changes(...given), 'reading', follow)
    }),
    gossip: watch(node.gossip, follow, {
      listen: (...given) => watchIterator(node.gossip.listen(...given), 'reading', follow),
      map: ((...given: Parameters<Gossip['map']>) => watchShared(node.gossip.map(...given), follow)) as Gossip['map']
    }),
    observe: async () => {
      const observer = await follow('call', node.observe())
      return watch(observer, follow, {
        traces: watch(observer.traces, follow),
        jobs: watch(observer.jobs, follow),
        deadLetters: watch(observer.deadLetters, follow)
      })
    },
    keys: watch(node.keys, follow),
    pipelines: { get: (id) => watch(node.pipelines.get(id), follow) },
    rateLimits: watch(node.rateLimits, follow, {
      create: (...given) => watch(node.rateLimits.create(...given), follow),
      get: (id) => {
        const limit = node.rateLimits.get(id)
        return limit && watch(limit, follow)
      }
    }),
    monitor: (...given) => watchIterator(node.monitor(...given), 'reading', follow),
    events: (...given) => watchIterator(node.events(...given), 'reading', follow)
  })
  return watched
}

function watchAgent(agent: Agent, follow: Follow): Agent {
  // With `await`, the cycle detector would take every send for an awaited one.
  const send = (...given: Parameters<Agent['send']>): Promise<Receipt | Receipt[]> =>
    follow('call', agent.send(...given) as Promise<Receipt | Receipt[]>).then((receipts) =>
      Array.isArray(receipts) ? receipts.map((one) => watchReceipt(one, follow)) : watchReceipt(receipts, follow)
    )
  const watched: Agent = watch(agent, follow, {
    client: (contract) => {
      const operations = agent.client(contract) as Record<string, JobOperation<unknown> & JobTracker<unknown>>
      return createClient(
        watched,
        contract,
        (_, type, id, options) => follow('call', operations[type!]!.result(id, options)),
        (type) => watchTracker(operations[type]!, follow)
      )
    },
    send: send as Agent['send'],
    state: watch(agent.state, follow, {
      entries: (...given) => watchIterable(agent.state.entries(...given), 'part', follow)
    }),
    gather: (...given) => watchIterator(agent.gather(...given), 'part', follow),
    stream: (...given: Parameters<Agent['stream']>) => watchIterable(agent.stream(...given), 'part', follow),
    subscribe: ((...given: Parameters<Agent['subscribe']>) =>
      watchIterable(agent.subscribe(...given), 'reading', follow)) as Agent['subscribe']
  })
  return watched
}

function watchTracker(tracker: JobTracker<unknown>, follow: Follow): JobTracker<unknown> {
  return {
    get: (...given) => follow('call', tracker.get(...given)),
    notify: (...given) => follow('call', tracker.notify(...given)),
    list: (...given) => watchIterable(tracker.list(...given), 'part', follow),
    watch: (...given) => watchIterable(tracker.watch(...given), 'part', follow)
  }
}

function watchShared(map: GossipMap, follow: Follow): GossipMap {
  return watch(map, follow, {
    watch: (...given) => watchIterator(map.watch(...given), 'reading', follow)
  })
}

/** Works for key-value and custom groups, which have the same methods. */
function watchGroup(group: KeyValueGroup, follow: Follow): KeyValueGroup {
  return watch(group, follow, {
    lock: async (...given) => watch(await follow('call', group.lock(...given)), follow),
    elect: async (...given) => watchElection(await follow('call', group.elect(...given)), follow),
    watch: (...given) => watchIterator(group.watch(...given), 'reading', follow)
  })
}

function watchElection(election: Election, follow: Follow): Election {
  return watch(election, follow, {
    changes: (...given) => watchIterator(election.changes(...given), 'reading', follow)
  })
}

/** Only these receipts can have a `settled` promise that is still pending. */
function watchReceipt(receipt: Receipt, follow: Follow): Receipt {
  const isInterim = receipt instanceof StoredReceipt || ['stored', 'duplicate'].includes(receipt.status)
  return isInterim ? watch(receipt, follow) : receipt
}

function watchPipeline(pipeline: Pipeline, follow: Follow): Pipeline {
  const process: Pipeline['process'] = (...given) => watchIterator(pipeline.process(...given), 'part', follow)
  const transform = Object.assign((source: Parameters<Pipeline>[0]) => process(source), pipeline)
  return watch<Pipeline>(transform, follow, { process })
}

function watchIterable<T extends AsyncIterable<unknown>>(iterable: T, kind: WaitKind, follow: Follow): T {
  const own: Partial<AsyncIterable<unknown>> = {
    [Symbol.asyncIterator]: () => watchIterator(iterable[Symbol.asyncIterator](), kind, follow)
  }
  return watch(iterable, follow, own as Partial<T>)
}

function watchIterator<T extends AsyncIterator<unknown>>(iterator: T, kind: WaitKind, follow: Follow): T {
  const own: Partial<AsyncIterator<unknown>> = { next: (...given) => follow(kind, iterator.next(...given)) }
  return watch(iterator, follow, own as Partial<T>)
}

/**
 * Proxies `target` with the overrides in `own`, and tracks each returned promise as a call. Methods run on the target
 * because it has private fields. A method that returns `this` returns the proxy.
 */
function watch<T extends object>(target: T, follow: Follow, own: Partial<T> = {}): T {
  const watched: T = new Proxy(target, {
    get(_, key) {
      keepMicrotasksRunning()
      if (Object.hasOwn(own, key)) return own[key as keyof T]
      const value = Reflect.get(target, key)
      if (typeof value === 'function') return (...given: unknown[]) => result(Reflect.apply(value, target, given))
      // Reading a promise-valued property must not cause an unhandled rejection.
      if (value instanceof Promise) follow('call', value).catch(() => {})
      return value
    }
  })
  const result = (value: unknown): unknown => {
    if (value === target) return watched
    return value instanceof Promise ? follow('call', value) : value
  }
  return watched
}
