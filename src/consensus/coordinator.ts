/** Implements coordinated delivery and shared agent state on a consensus group. */

import { MeshError } from '../../protocols/errors.ts'
import type { CoordinatedStep, Coordinator, DeliveryLock, SharedValue, WaitOptions } from '../base/ports.ts'
import type { Consistency } from './client/types.ts'
import { lockOf } from './core/state/delivery-log.ts'
import type { GroupComponents } from './group.ts'
import { acquire, type LockLease } from './lock-lease.ts'

/** Longer than an election, but shorter than a delivery attempt, so that a retry finds a dead host's lock free. */
const LOCK_TTL_MS = 2_000
/** Timeout for a step or a read. */
const TIMEOUT_MS = 5_000

/** Uses the group's `locks` and `deliveries` parts. */
export class GroupCoordinator implements Coordinator {
  readonly #components: Pick<GroupComponents, 'client' | 'clock' | 'nonce'>

  constructor(components: Pick<GroupComponents, 'client' | 'clock' | 'nonce'>) {
    this.#components = components
  }

  async acquire(delivery: string, { signal, timeout }: WaitOptions & { timeout: number }): Promise<DeliveryLock> {
    const { client, clock, nonce } = this.#components
    const name = lockOf(delivery)
    return new HeldDelivery(
      await mapTimeout(
        acquire({ client, clock, name, waiter: nonce(), ttl: LOCK_TTL_MS, signal, timeout }),
        'Acquiring the delivery lock'
      )
    )
  }

  delivered(delivery: string): Promise<boolean> {
    return this.#ask({ delivered: delivery }, 'session') as Promise<boolean>
  }

  async record({ delivery, lock, reads, changes }: CoordinatedStep): Promise<void> {
    const held = lock as HeldDelivery | undefined
    const step = {
      ...(delivery === undefined ? {} : { delivery, token: held?.token }),
      reads: [...reads],
      changes: changes.map(({ key, value }) => [key, value])
    }
    await mapTimeout(
      this.#components.client.propose('deliveries', { step }, { timeout: TIMEOUT_MS }),
      "Committing the agent's state"
    )
    if (delivery !== undefined) held?.recorded()
  }

  async read(key: string, lock: DeliveryLock | undefined): Promise<SharedValue> {
    const shared = (await this.#ask({ get: key }, consistencyFor(lock))) as SharedValue | undefined
    return shared ?? { value: undefined, version: 0 }
  }

  list(prefix: string, lock: DeliveryLock | undefined): Promise<(readonly [key: string, shared: SharedValue])[]> {
    return this.#ask({ entries: prefix }, consistencyFor(lock)) as Promise<[string, SharedValue][]>
  }

  #ask(question: object, consistency: Consistency): Promise<unknown> {
    return mapTimeout(
      this.#components.client.read('deliveries', question, consistency, { timeout: TIMEOUT_MS }),
      'Reading the shared state'
    )
  }
}

/** A lock holder has seen the granting entry, so session reads are recent enough. */
function consistencyFor(lock: DeliveryLock | undefined): Consistency {
  return lock === undefined ? 'strong' : 'session'
}

class HeldDelivery implements DeliveryLock {
  readonly #holding: LockLease

  constructor(holding: LockLease) {
    this.#holding = holding
  }

  get token(): number {
    return this.#holding.token
  }

  /** Recording the delivery has released the lock. */
  recorded(): void {
    this.#holding.gone()
  }

  /** Does not wait, because the lock expires if the release fails. */
  async release(): Promise<void> {
    this.#holding.release({ timeout: LOCK_TTL_MS }).catch(() => {})
  }
}

/** Converts timeouts and quorum loss to `ERR_COORDINATION_TIMEOUT`. */
async function mapTimeout<T>(asked: Promise<T>, what: string): Promise<T> {
  try {
    return await asked
  } catch (error) {
    if (!(error instanceof MeshError) || (error.code !== 'ERR_NO_QUORUM' && error.code !== 'ERR_TIMEOUT')) throw error
    throw new MeshError('ERR_COORDINATION_TIMEOUT', `${what} timed out. Check that the consensus group has a quorum.`, {
      cause: error
    })
  }
}
