import { HOST_PREFIX, PROVIDER_LIFETIME } from '../../protocols/directory/constants.ts'
import { newestHostRecord, readHostRecord } from '../../protocols/directory/host-record.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { WaitOptions } from '../base/ports.ts'
import { DirectoryAnnouncer } from './announcer.ts'
import { ProviderLookup } from './provider-lookup.ts'
import type { Directory, DirectoryInit, DirectoryOptions, Location } from './types.ts'

const defaultDirectoryOptions: DirectoryOptions = {
  announcementsPerSecond: 20,
  concurrency: 4,
  renewAfter: PROVIDER_LIFETIME / 2,
  retryAfter: 5_000,
  cacheEntries: 4_096,
  positiveTtl: 30_000,
  negativeTtl: 2_000
}

/**
 * Creates the DHT-based agent directory. The validators are registered immediately, so the node never serves forged,
 * expired or oversized records.
 *
 * @example
 * const directory = createDirectory({ host, routing, clock, ownRecord: () => membership.signedRecord(host.peer) })
 * directory.start()
 * directory.provide('worker')
 * for await (const { peer, addresses } of directory.find('planner', { signal })) { host.learn(peer, addresses) }
 */
export function createDirectory(init: DirectoryInit): Directory {
  const { host, routing, clock } = init
  const options: DirectoryOptions = { ...defaultDirectoryOptions, ...init.options }
  const announcer = new DirectoryAnnouncer(init, options)
  const finder = new ProviderLookup(init, options)
  routing.validate(HOST_PREFIX, async (key, blob) => {
    try {
      await readHostRecord(key, blob, clock.now(), (...signed) => host.verify(...signed))
      return true
    } catch {
      return false
    }
  })
  routing.select(HOST_PREFIX, (_key, blobs) => newestHostRecord(blobs))
  return {
    start: () => announcer.start(),
    stop: () => announcer.stop(),
    provide: (name) => announcer.provide(name),
    provided: (name, wait) => provided(announcer, name, wait),
    withdraw: (name) => announcer.withdraw(name),
    find: (name, wait = {}): AsyncIterable<Location> => finder.find(name, wait),
    locate: (peer, wait = {}) => finder.locate(peer, wait),
    forget: (name, peer) => finder.forget(name, peer)
  }
}

function provided(announcer: DirectoryAnnouncer, name: string, { signal }: WaitOptions = {}): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) return reject(abortedBy(signal, name))
    const onAbort = () => reject(abortedBy(signal!, name))
    signal?.addEventListener('abort', onAbort, { once: true })
    const known = announcer.whenAnnounced(name, (error) => {
      signal?.removeEventListener('abort', onAbort)
      if (error === undefined) resolve()
      else reject(error)
    })
    if (!known)
      reject(
        new MeshError('ERR_NO_RESPONDERS', `Agent '${name}' is not provided by this node.`, {
          details: { agent: name }
        })
      )
  })
}

function abortedBy(signal: AbortSignal, name: string): MeshError {
  return new MeshError('ERR_ABORTED', `Waiting for '${name}' to be announced was aborted`, { cause: signal.reason })
}
