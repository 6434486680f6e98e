import { readFile } from 'node:fs/promises'
import type { Plugin } from 'esbuild'

/**
 * The bounded tables that the workload fills. At their real sizes most would grow for hours or days, which hides a
 * leak. With these sizes they fill within minutes, and their eviction is tested too.
 */
export const BOUNDS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  // These have an entry for each departed peer.
  'node_modules/@libp2p/kad-dht/dist/src/routing-table/index.js': { PREFIX_LENGTH: 0 },
  'protocols/gossip/constants.ts': { MAX_LIVES: 16, MAX_WRITERS: 24 },
  'protocols/replicated-topics/constants.ts': { MAX_PRODUCERS: 16 },
  'src/base/core/flow/keyed-buckets.ts': { SOFT_MAX_KEYS: 16 },
  'src/causality/core/causal-buffer.ts': { MAX_ENDED: 16 },
  'src/causality/core/causal-history.ts': { MAX_EXPIRED: 16 },
  'src/causality/driver.ts': { MAX_GONE: 16 },
  'src/consensus/core/state/sessions.ts': { MAX_SESSIONS: 16 },
  'src/delivery/receiver/idempotent-receiver.ts': { MAX_PRODUCERS: 16 },
  'src/links/dial-backoff.ts': { MAX_TARGETS: 16 },
  'src/links/resumption/reconnections.ts': { MAX_PEERS: 16 },
  'src/membership/departures.ts': { MAX_DEPARTURES: 16 },
  'src/membership/join-diagnostics.ts': { MAX_OUTCOMES: 16 },
  'src/network/dialing/dialer.ts': { MAX_CACHED_IDS: 16 },
  'src/network/store-pruner.ts': { RECENT_PEERS: 16 },
  'src/pubsub/reader/core/cursor-expiry.ts': { MAX_CURSORS: 16 },
  // These have an entry for each agent name, tenant or topic.
  'protocols/envelope/header/attribute-cache.ts': { MAX_SETS: 32 },
  'protocols/envelope/header/attributes.ts': { MAX_SLOTS: 8 },
  'protocols/envelope/header/header-encoder.ts': { INITIAL_SLOTS: 4 },
  'src/base/core/collections/working-set-cache.ts': { INITIAL_CAPACITY: 16 },
  'src/messaging/options/options-cache.ts': { MAX_KEYS: 32 },
  'src/pubsub/common/publishing.ts': { MAX_CACHED_SETS: 32 },
  'src/pubsub/log/core/topic-index.ts': { MAX_TOPICS: 32, MAX_FAMILIES: 8 },
  'src/routing/core/router.ts': { MAX_ANNOUNCED: 64, MAX_DEPARTED: 16 },
  'src/routing/route-sync.ts': { MAX_LAST_PEERS: 64 },
  'src/security/keys/certificate-archive.ts': { expired: 32 },
  'src/security/keys/certificate-cache.ts': { MAX_CERTIFICATES: 32 },
  // These have an entry for each message.
  'src/agent/handlers/run-history.ts': { MAX_REMEMBERED: 32 },
  'src/consensus/replica/types.ts': { snapshotEntries: 100, trailingEntries: 50 },
  'src/messaging/outgoing/sent-log.ts': { CAPACITY: 64 },
  'src/pubsub/common/limits.ts': { 'recent: { messages': 128, topics: 32, publishers: 16 },
  'src/telemetry/node-tracer.ts': { CAPACITY: 32 }
}

/** Returns the source of a file in `BOUNDS` with its smaller sizes. Throws unless each is defined exactly once. */
export function withSmallBounds(file: string, source: string): string {
  return Object.entries(BOUNDS[file]!).reduce((text, [name, size]) => {
    const definition = new RegExp(`(?<=\\b${name}(?: =|:) )(?:[\\d_]+|MAX_TRACKED_PEERS)(?=[,;]|$)`, 'gm')
    if (text.match(definition)?.length === 1) return text.replace(definition, String(size))
    throw new Error(
      `${file} must define "${name}" once, as a number or MAX_TRACKED_PEERS. Update scripts/soak/bounds.ts.`
    )
  }, source)
}

/** Replaces the sizes while the source is bundled, so that production code needs no switches. */
export const smallBounds: Plugin = {
  name: 'small-bounds',
  setup({ onLoad }) {
    for (const file of Object.keys(BOUNDS)) {
      onLoad({ filter: new RegExp(`/${file}$`) }, async ({ path }) => ({
        loader: 'default',
        contents: withSmallBounds(file, await readFile(path, 'utf8'))
      }))
    }
  }
}
