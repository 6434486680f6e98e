import { HOST_PREFIX } from '../../protocols/directory/constants.ts'
import { newestHostRecord, readHostRecord } from '../../protocols/directory/host-record.ts'
import { DirectoryAnnouncer } from './announcer.ts'
import { Backlogs } from './backlogs.ts'
import { ProviderLookup } from './provider-lookup.ts'
import type { Directory, DirectoryInit } from './types.ts'

/**
 * Creates the DHT-based agent directory. The validators are registered immediately, so the node never serves forged
 * or oversized records.
 *
 * @example
 * const directory = createDirectory({ host, routing, links, clock, membership, neighbours, reunite })
 * directory.start()
 * directory.provide('worker')
 * for await (const peer of directory.find('planner', { signal })) console.log(peer)
 */
export function createDirectory(init: DirectoryInit): Directory {
  const { host, routing } = init
  const announcer = new DirectoryAnnouncer(init)
  const backlogs = new Backlogs(init, announcer)
  const finder = new ProviderLookup(init, backlogs)
  routing.validate(HOST_PREFIX, async (key, blob) => {
    try {
      await readHostRecord(key, blob, (...signed) => host.verify(...signed))
      return true
    } catch {
      return false
    }
  })
  routing.select(HOST_PREFIX, (_key, blobs) => newestHostRecord(blobs))
  return {
    get isRunning() {
      return announcer.isRunning
    },
    start: () => announcer.start(),
    pause: () => announcer.pause(),
    stop: () => {
      backlogs.anchor.stop()
      announcer.stop()
    },
    provide: (name) => announcer.provide(name),
    provided: (name) => announcer.provided(name),
    flushed: () => announcer.flushed(),
    withdraw: (name) => announcer.withdraw(name),
    find: (name, wait = {}) => finder.find(name, wait),
    locate: (peer, wait = {}) => finder.locate(peer, wait),
    forget: (name) => finder.forget(name)
  }
}
