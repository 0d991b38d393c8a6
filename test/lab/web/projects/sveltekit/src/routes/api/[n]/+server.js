import { api } from "../../../api.js";
export const GET = ({ request }) => api(request),
  POST = GET;
