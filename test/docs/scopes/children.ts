export declare const data: { url: string }
export declare const urls: string[]
