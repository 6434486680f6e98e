/** Reads the Erlang cookie. */

import { homedir } from 'node:os'
import { join } from 'node:path'
import { readSecret } from '../../system/secret-file.ts'

/** Erlang's default cookie file. */
export const COOKIE_FILE = join(homedir(), '.erlang.cookie')

/** Rejects with `ERR_CONFIG` if the file is unreadable or empty. */
export function readCookie(file: string = COOKIE_FILE): Promise<string> {
  return readSecret(file, 'transports.erlang.cookieFile')
}
