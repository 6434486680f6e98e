import assert from 'node:assert/strict'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

describe('a mistyped sub-command [fast]', () => {
  const CASES: Record<string, RegExp> = {
    'jobs get worker a': /^ERR_USAGE: "jobs" has no command "get"\. Did you mean "show"\?\n$/,
    'jobs lst': /Did you mean "list"/,
    'jobs shwo': /Did you mean "show"/,
    'jobs reslt worker a --progress': /Did you mean "result"/,
    'jobs --json --agent a lst': /Did you mean \\"list\\"/,
    'jobs --timeout 1s show worker a': /Put "show" before the options/,
    'jobs frobnicate': /Use one of list, show, /,
    'jobs --stat failed': /unknown option '--stat'/,
    'jobs list extra': /too many arguments for 'list'/,
    'dead-letters rm a': /Did you mean "drop"/,
    'positions delet a': /Did you mean "delete"/,
    'keys rotat worker': /Did you mean "rotate"/,
    'auth chek a request b': /Did you mean "check"/,
    'consensus membrs config': /Did you mean "members"/,
    'consensus config --bad': /unknown option '--bad'/
  }
  for (const [line, expected] of Object.entries(CASES)) {
    it(`is explained in "${line}"`, async () => {
      const { code, stderr } = await within(line.split(' '))
      assert.match(stderr, expected)
      assert.equal(code, 2)
    })
  }

  it('is suggested after the failure if it could also be an argument', async () => {
    await using folder = await temporaryFolder()
    const stderrOf = async (word: string) => (await within(['consensus', word, '--data', folder.path])).stderr
    assert.match(await stderrOf('membrs'), /^ERR_STOPPED.*\n.*Did you mean "members"/)
    assert.doesNotMatch(await stderrOf('config'), /no command/)
  })
})
