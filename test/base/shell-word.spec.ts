import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { shellWord } from '../../src/base/shell-word.ts'
import { keyRemedy } from '../../src/network/crypto/identity.ts'
import { needs } from '../kit/programs.ts'

describe('shellWord', () => {
  it('quotes a folder in a suggested command only if it needs that', () => {
    assert.match(keyRemedy('./var/data-1'), / -C \.\/var\/data-1 identity\.key/)
    assert.match(keyRemedy('./my data'), / -C '\.\/my data' identity\.key/)
  })

  needs('bash').it('gives a shell one unchanged word', () => {
    const values = ['', 'two words', "it's", '$HOME `echo a`; echo "b"', '~/*', 'back\\slash']
    const printed = execFileSync('bash', ['-c', `printf '%s\\n' ${values.map(shellWord).join(' ')}`])
    assert.deepEqual(String(printed).split('\n').slice(0, -1), values)
  })
})
