import type { Clock, Datagrams, Disk, Network, RandomSource } from '../base/ports.ts'
import type { ReplicaOptions } from '../consensus/replica/types.ts'
import type { Gateway } from '../gateways/gateway.ts'
import type { JobReplica } from '../jobs/replica/job-replica.ts'
import type { ObserverModule } from '../monitoring/monitoring.ts'
import type { TopicReplica } from '../pubsub/replicated/leader/topic-replica.ts'
import type { Enrolment, EnrolmentComponents } from '../security/hosts/enrolment.ts'
import type { HostKey } from '../security/keys/host-key.ts'
import type { Roles } from '../security/roles/roles.ts'
import type { BackupResult, DataOptions } from '../storage/types.ts'
import type { WatchedFile } from '../system/watched-file.ts'
import type { ExportingTracer } from '../telemetry/types.ts'
import type { LogConfig } from './event-log.ts'
import type { NodeEvent } from './events.ts'
import type { Node } from './node.ts'

/** The injected platform of a node: network, clock, randomness and disk, either real or simulated. */
export interface Platform {
  network: Network
  /** The node's identity key, which certifies its agents' keys. */
  identity: HostKey
  /** Omitted if the platform has no UDP. */
  datagrams?: Datagrams | undefined
  clock: Clock
  rng: RandomSource
  /** Persistent storage. Omitted for an in-memory node. */
  disk?: Disk | undefined
  /** Separate storage for the manifest and the markers that reveal a lost or rolled-back `disk`. */
  marks?: Disk | undefined
  /** Replaces options of every Raft replica. Simulations use it to reach snapshots after a few writes. */
  replicaOptions?: Partial<ReplicaOptions> | undefined
  /** Locks the data folder while the node runs. Rejects with `ERR_CONFIG` if another process holds the lock. */
  claim?: (() => Promise<AsyncDisposable>) | undefined
  /** Opens the socket for `phoenix` commands. Omitted without a data folder, or if the caller serves it. */
  control?: ((node: Node) => Promise<AsyncDisposable>) | undefined
  /** Archives the data folder. A simulated disk has no backups. */
  backup?: ((path: string, options: DataOptions) => Promise<BackupResult>) | undefined
  /** The process's cumulative busy time in ms. Omitted in simulations. */
  busy?: (() => number) | undefined
  /** The watched access rules file, if one is configured. */
  rules?: WatchedFile | undefined
  /** The code for certificates, which is imported only if the node has one. */
  roles?: typeof Roles | undefined
  /** Present in a mesh with tickets. */
  enrol?: ((components: EnrolmentComponents) => Enrolment) | undefined
  /** Gateways to systems outside the mesh. */
  gateways?: readonly Gateway[] | undefined
  /** Whether the application is still registering its agents. The node is not ready until it has finished. */
  isLoading?: (() => boolean) | undefined
  /** Present if tracing is configured. */
  tracer?: ExportingTracer | undefined
  /** The resident memory of the process in bytes. Omitted in simulations. */
  memory?: (() => number) | undefined
  /** The observer's code, for a platform that cannot wait for it to load. By default it is imported on first use. */
  observing?: ObserverModule | undefined
  /** The same for the code that keeps replicated jobs and topics. By default only members of the control plane import it. */
  jobReplica?: typeof JobReplica | undefined
  topicReplica?: typeof TopicReplica | undefined
  /** Where events are logged. A simulated node has none, and logs only to a configured logger. */
  logging?: LogConfig | undefined
  /** Observes every event synchronously, for tests. */
  log?: ((event: NodeEvent) => void) | undefined
}
