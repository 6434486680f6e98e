import type { HostKey } from '../runtime/keys/host-key.ts'
import type { Clock, Datagrams, Dice, Disk, Network } from '../runtime/ports.ts'
import type { BackupResult, DataOptions } from '../runtime/storage/types.ts'
import type { FollowedFile } from '../runtime/system/followed-file.ts'
import type { Tracer } from '../runtime/tracing/types.ts'
import type { LogConfig } from './event-log.ts'
import type { NodeEvent } from './events.ts'
import type { Gateway } from './gateway/gateway.ts'

/** What a node runs on. */
export interface World {
  network: Network
  /** The host's identity, by which it vouches for its agents' keys. */
  identity: HostKey
  /** Left out where there are none. */
  datagrams?: Datagrams | undefined
  clock: Clock
  dice: Dice
  /** Where the node keeps what outlives it; left out where nothing does. */
  disk?: Disk | undefined
  /** Beside the disk, for what tells that the disk was lost or is an older copy. */
  marks?: Disk | undefined
  /** Makes the disk this process's alone, from the start to the stop of the node. `ERR_CONFIG` where another has it. */
  claim?: (() => Promise<AsyncDisposable>) | undefined
  /** Archives the data folder. A simulated disk has no backups. */
  backup?: ((path: string, options: DataOptions) => Promise<BackupResult>) | undefined
  /** ms that the process has worked, all told; left out where that means nothing. */
  busy?: (() => number) | undefined
  /** The rules, where they stand in a file. */
  rules?: FollowedFile | undefined
  /** Ways out of the mesh. */
  gateways?: readonly Gateway[] | undefined
  /** Puts on record what is done with messages, where somebody wants that. */
  tracer?: Tracer | undefined
  /** Where events are logged. A simulated node has none, and logs only to a configured logger. */
  logging?: LogConfig | undefined
  /** Observes every event synchronously, for tests. */
  log?: ((event: NodeEvent) => void) | undefined
}
