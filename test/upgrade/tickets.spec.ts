import assert from 'node:assert/strict'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { record } from '../kit/record.ts'
import { ticketMesh } from '../security/hosts/kit.ts'

needs('git', 'tar').describe('0.4.0 and a mesh with tickets [slow]', () => {
  it('is refused as a stranger, and does not start the issuer as an open node', async () => {
    const { createNode } = await importRelease(releaseRoot(RELEASE_0_4))
    await using mesh = await ticketMesh()
    await using old = await createNode({ bootstrap: mesh.listen, logger: false })
    await record(old.events()).first(({ kind }) => kind === 'admission-refused')
    const join = await mesh.ticket()
    await mesh.cloud.stop()
    await assert.rejects(createNode({ dataDir: mesh.folder('cloud') }), { code: 'ERR_CORRUPT' })
    await mesh.start('cloud')
    await mesh.reaches(await mesh.start('laptop', { join }), 'cloud')
  })
})
