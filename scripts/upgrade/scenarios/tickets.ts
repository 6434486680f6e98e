/** The folders of an issuer, of a host and of a removed host. */

import { join } from 'node:path'
import type { InviteOptions, NodeOptions } from '../../../src/index.ts'
import { freePort } from '../../../test/kit/free-port.ts'
import type { Fixture } from '../fixtures.ts'
import type { Recording } from '../recording.ts'

export interface TicketsFixture extends Fixture {
  /** The issuer's port, which the tickets and the hosts' folders contain. */
  port: number
  tickets: Record<'used' | 'unused' | 'reusable' | 'withdrawn', string>
  /** Of the issuer, in base64. */
  backup: string
}

/** Without these options, a host listens on all interfaces and asks the router for a port. */
export const LOCAL = { listen: ['127.0.0.1:0'], nat: false }

export async function record(recording: Recording): Promise<Omit<TicketsFixture, keyof Fixture>> {
  const start = (name: string, options: NodeOptions) =>
    recording.start({ ...LOCAL, name, dataDir: join(recording.folder, name), ...options })
  const port = await freePort()
  const cloud = await start('cloud', { createMesh: true, listen: [`127.0.0.1:${port}`] })
  const invite = (options?: InviteOptions) => cloud.hosts.invite({ role: 'worker', ...options })
  const [used, unused, reusable, withdrawn] = [
    await invite(),
    await invite(),
    await invite({ reusable: true }),
    await invite({ reusable: true })
  ]
  await (await start('office', { join: used.ticket })).ready()
  await (await start('laptop', { join: (await invite()).ticket })).ready()
  await cloud.hosts.remove('laptop')
  await cloud.hosts.withdraw(withdrawn.id)
  await recording.flush()
  const tickets = { used: used.ticket, unused: unused.ticket, reusable: reusable.ticket, withdrawn: withdrawn.ticket }
  return { port, tickets, backup: await recording.backUp(cloud) }
}
