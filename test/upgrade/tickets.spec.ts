import assert from 'node:assert/strict'
import { join } from 'node:path'
import { readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import { LOCAL, type TicketsFixture } from '../../scripts/upgrade/scenarios/tickets.ts'
import { createNode, type Node } from '../../src/index.ts'
import { freePort } from '../kit/free-port.ts'
import { Upgrade, WAIT } from './kit.ts'

async function reachesIssuer(node: Node): Promise<void> {
  await node.ready(WAIT)
  const caller = await node.agent('caller')
  assert.equal((await caller.request('echo', 7, { type: 'echo', ...WAIT })).data, 7)
}

for (const version of versionsOf('tickets')) {
  for (const isRestored of [false, true]) {
    describe(`a ticket mesh of ${version}${isRestored ? ' whose issuer is restored from a backup' : ''}`, () => {
      const fixture = readFixture<TicketsFixture>('tickets', version)
      const { tickets } = fixture
      const joinWith = (ticket: string) => createNode({ ...LOCAL, join: ticket, logger: false })
      const refusal = (reason: string) => ({ code: 'ERR_UNTRUSTED', details: { key: 'join', reason } })
      let upgrade: Upgrade
      let folders: string
      let cloud: Node

      before(async () => {
        upgrade = new Upgrade(fixture)
        folders = await upgrade.unpack(fixture.files)
        const port = await freePort()
        upgrade.ports.redirects.set(fixture.port, port)
        const folder = isRestored ? await upgrade.restore(fixture.backup) : join(folders, 'cloud')
        cloud = await upgrade.start(folder, { ...LOCAL, listen: [`127.0.0.1:${port}`] })
        await cloud.agent('echo', { handle: { echo: ({ data }) => data } })
      })
      after(() => upgrade.cleanup.disposeAsync())

      it('admits a host with its name and role', async () => {
        await reachesIssuer(await upgrade.start(join(folders, 'office'), LOCAL))
        const hosts = (await cloud.hosts.list()).map(({ name, role }) => `${name} ${role}`)
        assert.deepEqual(hosts.sort(), ['cloud issuer', 'office worker'])
      })

      it('refuses a removed host', async () => {
        const laptop = upgrade.start(join(folders, 'laptop'), LOCAL)
        await assert.rejects(laptop.then(reachesIssuer), refusal('removed'))
      })

      it('accepts the tickets that were valid', async () => {
        // A restored issuer cannot know whether a ticket has been used since the backup.
        for (const ticket of isRestored ? [tickets.reusable] : [tickets.reusable, tickets.unused]) {
          await using host = await joinWith(ticket)
          await reachesIssuer(host)
        }
      })

      it('refuses a used and a withdrawn ticket', async () => {
        for (const reason of ['used', 'withdrawn'] as const)
          await assert.rejects(joinWith(tickets[reason]), refusal(reason))
      })
    })
  }
}
