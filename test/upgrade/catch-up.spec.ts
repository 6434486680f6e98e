import { RELEASE_0_2, RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { meetLate } from '../pubsub/late-meeting.ts'

const listen = ['/ip4/127.0.0.1/tcp/0']

describe('a subscription that its publisher hears of late catches up [slow]', () => {
  for (const commit of [RELEASE_0_2, RELEASE_0_3]) {
    for (const role of ['publisher', 'subscriber']) {
      needs('git', 'tar').it(`with a ${role} of release ${commit.slice(0, 8)}`, async function () {
        this.timeout(240_000)
        const release = await importRelease(releaseRoot(commit))
        await using old = await release.createNode({ listen })
        await using current = await createNode({ listen })
        await (role === 'publisher' ? meetLate(old, current) : meetLate(current, old))
      })
    }
  }
})
