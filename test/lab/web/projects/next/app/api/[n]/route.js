import { api } from "../../../api.js";
export const GET = (r) => api(r);
export const POST = GET;
