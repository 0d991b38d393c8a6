import { api } from "./api.js";
export const loader = ({ request }) => api(request);
export const action = ({ request }) => api(request);
